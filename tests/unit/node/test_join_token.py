"""The token with which a node joins the cluster."""

import io
import textwrap

import pytest

from rosterd_node.member.join_token import Token, TokenError, decode, encode, read

TOKEN = Token(("10.0.0.1", "fd00::1"), "a2V5", 1000)


def test_token_is_one_word_that_can_be_decoded() -> None:
    assert len(encode(TOKEN).split()) == 1
    assert decode(f" {encode(TOKEN)}\n", 999.0) == TOKEN


def test_token_of_release_0_1_is_unchanged() -> None:
    word = "rosterd1.eyJleHBpcmVzIjoxMDAwLCJrZXkiOiJhMlY1Iiwic2VlZHMiOlsiMTAuMC4wLjEiLCJmZDAwOjoxIl19"
    assert (encode(TOKEN), decode(word, 0.0)) == (word, TOKEN)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("saved", ["{}", "\r\n {} \r\n", '"{}"', "\u201c{}\u201d\u00a0", "{}==\n"])
@pytest.mark.parametrize("width", [30, 1000])
def test_token_is_read_as_mail_and_editors_save_it(encoding: str, saved: str, width: int) -> None:
    text = saved.format(textwrap.fill(encode(TOKEN), width))
    assert read(io.BytesIO(text.encode(encoding)), 0.0) == TOKEN


def test_reading_stops_after_the_token_or_at_the_limit() -> None:
    stream = io.BytesIO(f"{encode(TOKEN)}\nnext command\n".encode())
    assert (read(stream, 0.0), stream.read()) == (TOKEN, b"next command\n")
    stream = io.BytesIO(bytes(100_000))
    with pytest.raises(TokenError, match="longer than 8192 bytes"):
        read(stream, 0.0)
    assert stream.tell() == 8193


def test_token_without_a_key_is_not_made() -> None:
    with pytest.raises(TokenError, match="no gossip key"):
        encode(Token(TOKEN.seeds, "", 1000))


def test_key_of_a_token_is_not_in_its_repr() -> None:
    assert "a2V5" not in repr(TOKEN)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("", "no token of rosterd"),
        ("secret", "no token of rosterd"),
        (encode(TOKEN)[:-7], "damaged"),
        ("rosterd1.bnVsbA", "damaged"),
        ("rosterd1.***", "damaged"),
        ("rosterd1.é", "damaged"),
        (encode(TOKEN).replace("rosterd1.", "rosterd2."), "format 2, of a newer rosterd"),
        pytest.param("rosterd1." + "W1tb" * 2000, "damaged", id="nested lists"),
    ],
)
def test_invalid_token_is_refused_without_quoting_it(text: str, problem: str) -> None:
    with pytest.raises(TokenError, match=problem) as caught:
        decode(text, 0.0)
    assert not text or text not in str(caught.value)


def test_expired_token_is_refused_with_a_remedy() -> None:
    """With a wrong clock, a new token would be refused too, so the message has the time of the clock."""
    with pytest.raises(TokenError, match=r"expired 2\.0 hours ago .*, 1970-01-01 02:16 UTC: .* `rosterd-node token`"):
        decode(encode(TOKEN), 1000 + 7200.0)


def test_token_with_an_invalid_seed_is_refused() -> None:
    """The seeds are written into the environment file of the agent."""
    with pytest.raises(TokenError, match="damaged"):
        decode(encode(Token(("10.0.0.1", "x\nLD_PRELOAD=/tmp/x"), TOKEN.key, 1000)), 0.0)
