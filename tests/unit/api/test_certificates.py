"""Certificates for HTTPS in the status and among the troubles."""

import os

import pytest

from rosterd.api.problems.verdict import severity_of
from rosterd.api.status import MAX_FILES, certificates_answer
from rosterd.api.wording import details_of
from rosterd.certificates.changes import CertificateFile
from rosterd.system.files import unreadable
from tests.page.scenes import quiet, server, service
from tests.support.answers import judged
from tests.support.problem_scenes import Shown, shown_in

NOW = 1_800_000_000.0
DAY = 86400.0


def good(file: str, days: float, error: str = "") -> CertificateFile:
    """Return a certificate that expires after this number of days."""
    return CertificateFile(file, (f"{file}.example",), NOW + days * DAY, error)


def status_with(*files: CertificateFile) -> dict[str, object]:
    """Return the status of a balancer with these files and no other trouble."""
    return {**quiet(service("nodes")), "certificates": certificates_answer(files, NOW)}


def troubles(*files: CertificateFile) -> list[Shown]:
    """Return the troubles with these files."""
    return [trouble for trouble in shown_in(status_with(*files)) if trouble.kind == "certificate"]


def test_files_with_an_error_come_first_and_then_those_that_expire_first() -> None:
    files = (good("b", 30), good("a", 60), good("c", 90, "is damaged"), CertificateFile("d", error="has no key"))
    answer = certificates_answer(files, NOW)
    assert [row["file"] for row in answer["files"]] == ["d", "c", "b", "a"]
    assert answer["files"][2] == {
        "file": "b",
        "names": ["b.example"],
        "expires_at": "2027-02-14T08:00:00Z",
        "expires_in_s": 30 * DAY,
        "error": "",
    }


def test_thousands_of_files_are_counted_and_not_listed() -> None:
    answer = certificates_answer([good(f"{number}", 30) for number in range(3000)], NOW)
    assert (answer["total"], len(answer["files"])) == (3000, MAX_FILES)


@pytest.mark.parametrize(
    ("files", "line"),
    [
        ((), ""),
        ((good("a.pem", 60), good("b.pem", 30)), "2 files, b.pem expires in 30 d"),
        ((good("a.pem", -1),), "1 file, a.pem expired on 2027-01-14"),
        ((CertificateFile("a.pem", error="has no key"),), "none in use"),
        ((CertificateFile("/tls", error="is empty"), good("a.pem", 60)), "1 file, a.pem expires in 60 d"),
    ],
)
def test_line_has_the_certificate_that_expires_first(files: tuple[CertificateFile, ...], line: str) -> None:
    assert dict(details_of(status_with(*files))).get("HTTPS", "") == line


def test_certificate_is_a_trouble_before_it_expires() -> None:
    assert troubles(good("a", 15)) == []
    assert troubles(good("a", 13)) == [Shown("certificate", "a expires on 2027-01-28")]
    assert troubles(good("a", 2)) == [Shown("certificate", "a expires on 2027-01-17", urgent=True)]
    assert troubles(good("a", -1)) == [Shown("certificate", "a expired on 2027-01-14", urgent=True)]


def test_rejected_file_is_urgent_if_clients_notice() -> None:
    assert troubles(good("a", 60, "is damaged"), CertificateFile("b", error="has no key")) == [
        Shown("certificate", "b: has no key", urgent=True),
        Shown("certificate", "a: is damaged; the one in use expires on 2027-03-16"),
    ]


@pytest.mark.parametrize("bad", [CertificateFile("a", error="cannot be read"), good("a", -1)])
@pytest.mark.parametrize("count", [1, MAX_FILES + 1])
def test_verdict_says_that_no_certificate_is_valid(bad, count):
    status = {**quiet(service("nodes", server("web"))), "certificates": certificates_answer([bad] * count, NOW)}
    assert (judged(status)["health"]["text"], severity_of(judged(status))) == ("HTTPS has no valid certificate", 1)
    status["certificates"] = certificates_answer([*[bad] * count, good("b", 60)], NOW)
    assert (judged(status)["health"]["text"], severity_of(judged(status))) == ("healthy", 1)


def test_remedy_for_an_unreadable_file_has_the_ids_of_the_process():
    assert f"uid {os.geteuid()}, gid {os.getegid()}" in unreadable(PermissionError(13, "Permission denied"))
