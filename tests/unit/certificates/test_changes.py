"""The certificates that HAProxy should serve, and the changes that lead to them."""

from dataclasses import replace

import pytest

from rosterd.certificates.changes import (
    BadCertificate,
    Certificate,
    CertificateFile,
    CopyChange,
    Loaded,
    changes_of_copies,
    changes_of_haproxy,
    hidden_changes,
    path_of,
    wanted,
)
from rosterd.paths import DEFAULT_CERTIFICATE

NOW = 1000.0
A = Certificate(("a.example",), 0.0, 2000.0, "AA", 1, b"a", serial=1)
B = Certificate(("b.example",), 0.0, 3000.0, "BB", 0, b"b", serial=2)
EXPIRED = replace(A, expires_at=NOW, pem=b"old")
FUTURE = replace(A, valid_from=NOW + 1, pem=b"new")
DAMAGED = BadCertificate("is damaged")
COPIES = {path_of("a.pem"): A, path_of("b.pem"): B, DEFAULT_CERTIFICATE: A}
LOADED = {path: Loaded(each.serial, (each.fingerprint, each.chain_length)) for path, each in COPIES.items()}


def test_each_file_has_a_copy_and_the_first_one_is_the_default() -> None:
    found = wanted({"b.pem": B, "a.pem": A}, {}, None, NOW)
    assert found.copies == COPIES
    assert found.files == (CertificateFile("a.pem", A.names, 2000.0), CertificateFile("b.pem", B.names, 3000.0))


def test_default_certificate_is_the_configured_file() -> None:
    assert wanted({"a.pem": A, "b.pem": B}, COPIES, "b.pem", NOW).copies[DEFAULT_CERTIFICATE] == B


def test_missing_default_certificate_is_reported() -> None:
    found = wanted({"a.pem": A}, {}, "x.pem", NOW)
    assert found.copies[DEFAULT_CERTIFICATE] == A
    assert [each.file for each in found.files if each.error] == ["x.pem"]


def test_file_with_a_mistake_changes_nothing() -> None:
    found = wanted({"b.pem": B, "a.pem": DAMAGED}, COPIES, None, NOW)
    assert found.copies == COPIES
    assert found.files[0] == CertificateFile("a.pem", A.names, A.expires_at, "is damaged")


def test_file_that_was_never_valid_has_no_copy() -> None:
    found = wanted({"a.pem": DAMAGED}, {}, "a.pem", NOW)
    assert found.copies == {}
    assert found.files == (CertificateFile("a.pem", error="is damaged"),)


def test_expired_or_future_certificate_is_refused() -> None:
    for new, error in (EXPIRED, "expired on 1970-01-01 00:16 UTC"), (FUTURE, "not valid before 1970-01-01 00:16 UTC"):
        found = wanted({"a.pem": new}, COPIES, None, NOW)
        assert found.copies[path_of("a.pem")] == A
        assert error in found.files[0].error


def test_certificate_that_expires_while_in_use_is_kept() -> None:
    found = wanted({"a.pem": EXPIRED}, {path_of("a.pem"): EXPIRED}, None, NOW)
    assert found.copies[path_of("a.pem")] == EXPIRED
    assert found.files == (CertificateFile("a.pem", A.names, NOW),)


def test_certificate_replaced_by_another_file_has_no_copy() -> None:
    """Of two certificates with the same name, HAProxy would use the one that it loaded first, until it expires."""
    new = replace(A, valid_from=500.0, names=("A.example", "c.example"))
    found = wanted({"a.pem": A, "b.pem": B, "new.pem": new}, {path_of("a.pem"): A}, "a.pem", NOW)
    assert found.copies == {path_of("b.pem"): B, path_of("new.pem"): new, DEFAULT_CERTIFICATE: new}
    assert [each.file for each in found.files] == ["b.pem", "new.pem"]
    assert found == wanted({"a.pem": A, "b.pem": B, "new.pem": new}, found.copies, "a.pem", NOW)
    expired = wanted({"a.pem": A, "new.pem": replace(new, expires_at=3000.0)}, {}, None, 2500.0)
    assert [(each.file, each.error) for each in expired.files] == [("new.pem", "")]


@pytest.mark.parametrize(
    "other",
    [
        replace(A, valid_from=500.0, key_type="RSA"),
        replace(A, valid_from=500.0, names=("c.example",)),
        A,
    ],
    ids=["another type of key", "another name", "the same"],
)
def test_certificate_is_kept_beside_one_that_does_not_replace_it(other: Certificate) -> None:
    copies = {path_of("a.pem"): A, path_of("other.pem"): other}
    assert wanted({"a.pem": A, "other.pem": other}, copies, None, NOW).copies == {**copies, DEFAULT_CERTIFICATE: A}


@pytest.mark.parametrize("files", [("a.pem", "z.pem"), ("z.pem", "a.pem")])
@pytest.mark.parametrize("invalid", [replace(EXPIRED, valid_from=900.0), FUTURE], ids=["expired", "future"])
@pytest.mark.parametrize("name", ["a.example", "*.EXAMPLE"])
def test_valid_certificate_wins(files: tuple[str, str], invalid: Certificate, name: str) -> None:
    """Even if it is older, has another type of key, and the invalid one is in use as the default."""
    (bad, good), valid = files, replace(B, names=(name,), key_type="RSA")
    for copies in {}, {path_of(bad): invalid, DEFAULT_CERTIFICATE: invalid}:
        found = wanted({bad: invalid, good: valid}, copies, bad, NOW)
        assert found.copies == {path_of(good): valid, DEFAULT_CERTIFICATE: valid}
        assert found.files == (CertificateFile(good, valid.names, valid.expires_at),)


@pytest.mark.parametrize("names", [("b.example", "c.example"), ("*.example",)])
def test_expired_certificate_with_other_hosts_too_gives_way_and_is_reported(names: tuple[str, ...]) -> None:
    expired = replace(EXPIRED, names=names)
    found = wanted({"a.pem": expired, "b.pem": B}, {path_of("a.pem"): expired}, None, NOW)
    assert found.copies == {path_of("b.pem"): B, DEFAULT_CERTIFICATE: B}
    assert "expired on" in found.files[0].error


def test_expired_certificate_is_not_the_default_beside_a_valid_one() -> None:
    found = wanted({"a.pem": EXPIRED, "b.pem": B}, {path_of("a.pem"): EXPIRED}, None, NOW)
    assert found.copies == {path_of("a.pem"): EXPIRED, path_of("b.pem"): B, DEFAULT_CERTIFICATE: B}


def test_folder_with_nothing_but_errors_removes_no_certificate() -> None:
    assert wanted({"other.pem": DAMAGED}, COPIES, None, NOW).copies == COPIES


def test_copy_of_a_deleted_file_is_removed() -> None:
    found = wanted({"b.pem": B}, COPIES, None, NOW)
    assert found.copies == {path_of("b.pem"): B, DEFAULT_CERTIFICATE: B}
    assert changes_of_copies(found.copies, COPIES) == {
        DEFAULT_CERTIFICATE: CopyChange.REPLACE,
        path_of("a.pem"): CopyChange.REMOVE,
    }


def test_last_default_certificate_is_kept_after_all_files_are_deleted() -> None:
    assert wanted({}, COPIES, None, NOW).copies == {DEFAULT_CERTIFICATE: A}


def test_only_different_copies_are_changed() -> None:
    assert changes_of_copies(COPIES, COPIES) == {}
    assert changes_of_copies(COPIES, {DEFAULT_CERTIFICATE: B}) == {
        path_of("a.pem"): CopyChange.ADD,
        path_of("b.pem"): CopyChange.ADD,
        DEFAULT_CERTIFICATE: CopyChange.REPLACE,
    }


def test_only_different_certificates_are_changed_in_haproxy() -> None:
    assert changes_of_haproxy(COPIES, LOADED, ()) == {}
    assert changes_of_haproxy(COPIES, {**LOADED, path_of("a.pem"): Loaded(1, ("BB", 1))}, ()) == {
        path_of("a.pem"): CopyChange.REPLACE
    }
    assert changes_of_haproxy(COPIES, {**LOADED, path_of("a.pem"): Loaded(1, ("AA", 0))}, ()) == {
        path_of("a.pem"): CopyChange.REPLACE
    }
    of_others = {**LOADED, path_of("c.pem"): Loaded(3, None)}
    assert changes_of_haproxy(COPIES, of_others, ()) == {path_of("c.pem"): CopyChange.REMOVE}
    without = {DEFAULT_CERTIFICATE: LOADED[DEFAULT_CERTIFICATE]}
    assert set(changes_of_haproxy(COPIES, without, ()).items()) == {
        (path_of("a.pem"), CopyChange.ADD),
        (path_of("b.pem"), CopyChange.ADD),
    }


def test_change_that_haproxy_does_not_show_is_found_in_the_copies() -> None:
    """Only the chain or the key behind the certificate differs."""
    changed = {**COPIES, path_of("a.pem"): replace(A, pem=b"other"), path_of("b.pem"): replace(B, serial=3)}
    assert hidden_changes(COPIES, changed) == {path_of("a.pem")}
    assert hidden_changes({}, COPIES) == hidden_changes(COPIES, {}) == hidden_changes(COPIES, COPIES) == frozenset()


def test_renewed_copy_is_loaded_even_if_haproxy_shows_no_difference() -> None:
    """HAProxy does not show the key or the intermediate certificates."""
    assert changes_of_haproxy(COPIES, LOADED, {path_of("b.pem")}) == {path_of("b.pem"): CopyChange.REPLACE}
