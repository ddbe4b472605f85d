"""The mistakes that `rosterd apply` sees in the files, and the URLs that it accepts."""

from ipaddress import ip_address

import click
import pytest

from rosterd.cli.apply.expected import Url
from rosterd.cli.apply.mistakes import of_maps, of_ports, routes_in


@pytest.mark.parametrize(
    ("target", "dead_ends"),
    [
        ("%[req.hdr(host),map(FILE)]", {"typo"}),
        ("%[req.hdr(host),lower,map_dom(FILE,other)]", {"typo", "other"}),
        ("be_%[path,map_beg(FILE,web)]", {"be_web", "be_typo"}),
        ("%[req.hdr(host),map(FILE),lower]", set()),
        ("%[req.hdr(host),map_regm(FILE)]", set()),
    ],
)
def test_names_of_a_map_are_dead_ends_only_once(tmp_path, target, dead_ends):
    (tmp_path / "hosts.map").write_bytes(b"# a comment\r\n\r\na.test\tweb \r\nb.test typo\r\n")
    text = f"frontend www\n    use_backend {target}\nbackend web\n".replace("FILE", str(tmp_path / "hosts.map"))
    none, routes = (routes_in(each, tmp_path / "haproxy.cfg") for each in ("", text))
    assert of_maps(none, routes, ()).keys() == dead_ends
    assert of_maps(routes, routes, ()) == of_maps(none, routes, dead_ends) == {}


@pytest.mark.parametrize(
    ("old", "new", "checked", "is_refused"),
    [
        (":80", ":81", None, True),
        (":80", ":81", 80, True),
        ("127.0.0.1:80", "127.0.0.1:81", None, True),
        ("127.0.0.1:80", "127.0.0.1:81", 80, False),
        (":80", "192.0.2.1:80", None, False),
        (":80", ":81\nfrontend other\n    bind :80", None, False),
    ],
)
def test_moved_port_is_a_mistake_unless_its_clients_still_arrive(tmp_path, old, new, checked, is_refused):
    routes = (routes_in(f"frontend www\n    bind {each}\n", tmp_path) for each in (old, new))
    assert bool(of_ports(*routes, ["www"], checked and (ip_address("127.0.0.1"), checked))) == is_refused


@pytest.mark.parametrize(
    "text", ["", "example.com", "ftp://a.test", "http://a.test:x", "http://u:p@a.test", "http://a b"]
)
def test_expected_url_has_to_be_one(text):
    with pytest.raises(click.UsageError, match="--expect"):
        Url.of(text)


def test_expected_url_may_be_international():
    assert Url.of("https://bücher.test/ä b?c=%20#d")[1:] == (True, "xn--bcher-kva.test", 443, "/%C3%A4%20b?c=%20")
