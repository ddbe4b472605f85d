"""DNS credentials as people paste them, and as their editors save them."""

import pytest

from rosterd.certificates.acme.dns_credentials import HookFailed, check_options, check_token, read_token

PASTED = [
    "CF_DNS_API_TOKEN: s3cret",
    "CF_DNS_API_TOKEN:s3cret",
    "- CF_DNS_API_TOKEN=s3cret",
    "GANDI_PAT=s3cret",
    "api-token=s3cret",
    "Authorization: Bearer s3cret",
    "s3cret # production",
    "\u201cs3cret\u201d",
    "`s3cret`",
    "<s3cret>",
    "s3cret,",
    "s3cret\u200b",
    "${CF_DNS_API_TOKEN}",
]


@pytest.mark.parametrize("line", PASTED)
def test_more_than_a_token_is_refused_and_not_shown(line):
    with pytest.raises(HookFailed) as raised:
        check_token(line, "file")
    assert "s3cret" not in str(raised.value)
    with pytest.raises(HookFailed):
        check_options({"auth_token": line}, "file")


@pytest.mark.parametrize("token", ["-a_B-9", "abcKey==", "hmac-sha256:my-key:YQ==", "123,abc", "AB12:cd", "a.b/c+d"])
def test_token_is_read_whichever_editor_saved_it(tmp_path, token):
    check_token(token, "file")
    for encoding in "utf-8", "utf-8-sig":
        (tmp_path / "token").write_text(f" {token}\u00a0\r\n\r\n", encoding=encoding)
        assert read_token(tmp_path / "token") == token
    (tmp_path / "token").write_text(token, encoding="utf-16")
    with pytest.raises(HookFailed, match="save it as UTF-8"):
        read_token(tmp_path / "token")


@pytest.mark.parametrize("value", ["s3cret ", "s3\u200bcret", "gr\ufffdn"])
def test_damaged_option_is_refused(value):
    check_options({"auth_password": "it's gr\u00fcn"}, "file")
    with pytest.raises(HookFailed):
        check_options({"auth_password": value}, "file")
