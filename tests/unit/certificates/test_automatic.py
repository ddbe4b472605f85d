"""Automatic certificates beside the operator's files."""

from rosterd.certificates.automatic import map_commands, map_entries, of_operator, with_automatic
from rosterd.certificates.changes import BadCertificate, Certificate, path_of, wanted
from rosterd.paths import DEFAULT_CERTIFICATE

NOW = 100.0
A, B = "a.example.org", "b.example.org"


def certificate(label, *names, expires_at=200.0):
    return Certificate(names, 0.0, expires_at, label, 0, label.encode())


def served(files, offered, copies=None):
    """Return the labels of the default certificate and of the others, and the copies."""
    copies = copies or {}
    result = with_automatic(wanted(files, of_operator(copies), None, NOW), offered, copies, NOW).copies
    others = {each.fingerprint for path, each in result.items() if path != DEFAULT_CERTIFICATE}
    return (result[DEFAULT_CERTIFICATE].fingerprint, others), result


def test_valid_file_takes_precedence():
    offered = {A: certificate("a", A), "other.org": certificate("other", "other.org")}
    labels, copies = served({}, offered)
    assert labels == ("a", {"a", "other"})
    assert served({"z.pem": certificate("file", "*.example.org")}, offered, copies)[0] == ("file", {"file", "other"})


def test_expired_file_gives_way_also_as_the_default():
    old = certificate("file", A, expires_at=50.0)
    copies = {path_of("own.pem"): old, DEFAULT_CERTIFICATE: old}
    assert served({"own.pem": old}, {}, copies)[0] == ("file", {"file"})
    assert served({"own.pem": old}, {A: certificate("a", A)}, copies)[0] == ("a", {"a"})


def test_haproxy_keeps_what_is_valid_if_the_store_has_nothing_better():
    _, copies = served({}, {A: certificate("a", A), B: certificate("b", B, expires_at=50.0)})
    assert served({}, {}, copies)[0] == ("a", {"a"})
    assert served({}, {A: BadCertificate("HAProxy refuses it")}, copies)[0] == ("a", {"a"})


def test_map_has_only_host_names():
    copies = {
        "x": certificate("x", "WWW.example.org", "*.example.org", "::1", "no certificate yet", "a;b", "THUMBPRINT")
    }
    entries = map_entries(copies, "Ab-_")
    assert entries == {"THUMBPRINT": "Ab-_"} | dict.fromkeys(
        ("www.example.org", "*.example.org", "[::1]", "thumbprint"), "1"
    )
    commands = map_commands("M", {"THUMBPRINT": "old", A: "1", "gone": "1"}, {"THUMBPRINT": "new", A: "1", B: "1"})
    assert list(commands) == ["set map M THUMBPRINT new", f"add map M {B} 1", "del map M gone"]
