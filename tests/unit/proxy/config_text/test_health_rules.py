import pytest

from rosterd.proxy.config_text.health_rules import backends_read_by_rules, witness_backends


@pytest.mark.parametrize(
    ("line", "read"),
    [
        ("use_backend spare if { nbsrv(main) lt 1 }", {"main"}),
        ("acl up srv_is_up(main/site)", {"main"}),
        ("acl up srv_is_up(site)", {"own"}),
        ("acl few nbsrv lt 2", {"own"}),
        ("acl few nbsrv() lt 2", {"own"}),
        ("acl few \"nbsrv('main')\" lt 2", {"main"}),
        ("acl few str(main),nbsrv lt 2", {"main"}),
        ("use-server a if { nbsrv(one) eq 1 } !{ srv_is_up(two/a) }", {"one", "two"}),
        ("http-request set-header x-left %[nbsrv(main),add(1)]", {"main"}),
        ("acl few var(txn.service),nbsrv lt 2", set()),
        ("acl few var(txn.nbsrv) -m int lt 2", set()),
        ("acl nbsrv-low always_false  # was nbsrv(main)", set()),
    ],
)
def test_backends_that_a_line_reads(line, read):
    assert backends_read_by_rules(f"backend own\n    {line}\nbackend other\n") == read


@pytest.mark.parametrize(
    ("rest", "is_witness"),
    [
        ("backend main", True),
        ("use_backend %[req.hdr(host),map(/hosts.map)]\nbackend main", True),
        ("use_backend main if up\nbackend main", False),
        ("default_backend main\nbackend main", False),
        ("listen main", False),
    ],
)
def test_witness_gets_no_requests_by_its_name(rest, is_witness):
    text = f"frontend www\nacl up nbsrv(main) gt 0\n{rest}\nbackend unread\n"
    assert witness_backends(text) == ({"main"} if is_witness else set())
