"""Which files a configuration makes HAProxy read, and the configuration with copies in their place."""

from pathlib import Path

import pytest

from rosterd.proxy.referenced_files.references import copies_in, references_in, with_copies, without_copies


def paths_in(text):
    found = references_in(text, Path("/state/haproxy.cfg"), Path("/cwd"), {"LISTS": "/env"})
    return [str(each.path) for each in found.values()]


@pytest.mark.parametrize(
    ("text", "paths"),
    [
        ("http-request deny if { src -f /a.lst -f /b.lst } # -f /comment", ["/a.lst", "/b.lst"]),
        ('acl x src -n -f "/with space.lst"', ["/with space.lst"]),
        ("use_backend %[req.hdr(host),lower,map_dom(/h.map,web)]", ["/h.map"]),
        ("""acl x 'src,map_ip("/a,b.map"),map(/c.map)' -m found""", ["/a,b.map", "/c.map"]),
        ('acl x var(txn.t),jwt_verify(txn.alg,"/key.pem") 1', ["/key.pem"]),
        ("errorfile 503 /503.http", ["/503.http"]),
        ("http-request return content-type text/html lf-file /p.html", ["/p.html"]),
        ("http-error status 500 errorfile /e.http\nhttp-request deny file /d", ["/e.http", "/d"]),
        (
            "ca-base /ca\ncrt-base /crt\nbind :1 ssl crt a.pem ca-file b.pem crl-file /c",
            ["/crt/a.pem", "/ca/b.pem", "/c"],
        ),
        ("lua-load /a.lua argument\nlua-prepend-path /lib/?.lua", ["/a.lua", "/lib/?.lua"]),
        ("filter spoe engine waf config /spoe.conf", ["/spoe.conf"]),
        ("acl x src -f a.lst\ndefault-path config\nacl y src -f b.lst", ["/cwd/a.lst", "/state/b.lst"]),
        ("default-path origin /etc\nacl x src -f opt@a.lst", ["/etc/a.lst"]),
        ('setenv MAPS /set\nacl x src -f "${LISTS}/a" -f "$MAPS/b"', ["/env/a", "/set/b"]),
        ("server a 10.0.0.1:1 ssl ca-file @system-ca\nacl x src -f virt@a", []),
        ("acl file path_end .js\nserver-state-file /state\npidfile /pid", []),
        ('http-request return string "a file b -f c"', []),
        ("http-request set-map(/written.map) a b", []),
    ],
)
def test_references(text, paths):
    assert paths_in(text) == paths


def test_copies_replace_whole_names_and_can_be_taken_out_again():
    text = "acl a src -f /a.lst -f /a.lst.2\nacl b 'src,map_ip(\"/a.lst\")' -m found\nacl c path /a.lst\n"
    changed = with_copies(text, {"/a.lst": "/copies/1-a.lst"})
    assert paths_in(changed) == ["/copies/1-a.lst", "/a.lst.2"]
    assert changed.splitlines()[2] == "acl c path /a.lst"
    assert copies_in(changed) == {"/a.lst": "/copies/1-a.lst"}
    assert without_copies(changed) == text


@pytest.mark.parametrize("action", ["add-acl", "del-acl", "set-map", "del-map"])
def test_action_on_a_list_names_its_copy(action):
    text = f"acl a src -f /a.lst\nhttp-request {action}(/a.lst) %[src]\n"
    changed = with_copies(text, {"/a.lst": "/copies/1-a.lst"})
    assert f"{action}(/copies/1-a.lst)" in changed
    assert without_copies(changed) == text
