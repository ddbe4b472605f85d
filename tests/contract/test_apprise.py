"""The sending process with real Apprise, a real mail server and a web server."""

import asyncio
import ssl
from functools import partial

import psutil
import pytest
from aiosmtpd.smtp import AuthResult

from rosterd.notify import sender
from rosterd.notify.receivers import Receiver, Receivers, checked_by_apprise
from rosterd.notify.wording import Message
from testbed.authority import authority
from testbed.loopback import free_port
from testbed.polling import until
from testbed.receivers import SECRET, mail_server, webhook
from tests.support.loop_clock import hurried

MESSAGE = Message("title", "one\ntwo", "warning")
PATIENT_S = 180.0
"""Each call starts a process that loads Apprise, which takes long on a busy machine."""

send = partial(sender.send, within_s=PATIENT_S)


@pytest.fixture(autouse=True)
def patient_checks(monkeypatch):
    monkeypatch.setattr(sender, "WITHIN_S", PATIENT_S)


async def test_check_refuses_what_could_never_be_sent_and_sends_nothing():
    wrong = [
        f"http://127.0.0.1/{SECRET}",
        f"jsno://127.0.0.1/{SECRET}",
        f"json://127.0.0.1:99999/{SECRET}",
        f"json://127.0.0.1/{SECRET}?optional=yes",
        f"mailto://127.0.0.1?from=a@example.org&to={SECRET}",
    ]
    with webhook() as hook:
        of_good, *errors = (each.error for each in await sender.check([hook.url, *wrong]))
    assert (of_good, hook.attempts) == ("", 0)
    assert all(error and SECRET not in error for error in errors)


async def test_check_finds_the_urls_that_apprise_misreads():
    mail = "mailtos://{}@localhost?from=a@example.org&to=b@example.org".format
    logins = f"me@example.org:{SECRET}", f"me:{SECRET}#1", f"me:12#{SECRET}", f"me:p@{SECRET}", f"me:{SECRET}/1"
    misread = [*map(mail, logins), f"ntfy://{SECRET}:8098/", f"ntfy://{SECRET}:8098?to=a", "ntfys://ntfy.example.org"]
    good = [mail("me%40example.org:p%23w"), "ntfy://topic", "ntfy://localhost:8098/topic"]
    results = await sender.check([*misread, *good])
    assert all(each.is_misread and SECRET not in each.error for each in results[: len(misread)])
    assert [each.error for each in results[len(misread) :]] == [""] * len(good)


async def test_receiver_stays_in_use_if_its_check_times_out(monkeypatch):
    monkeypatch.setattr(sender, "WITHIN_S", 0.01)
    read = Receivers((Receiver("line 1", "json://127.0.0.1/"),))
    checked = await checked_by_apprise(read)
    assert (checked.of_messages, len(checked.mistakes)) == (read.of_messages, 1)


async def test_recipient_that_has_accepted_is_spared_the_next_attempt():
    with mail_server() as mail:
        url, mail.refused = f"{mail.url},to@example.org&cc=cc@example.org", {"to@example.org", "cc@example.org"}
        first = await send(url, MESSAGE)
        mail.refused = set()
        second = await send(url, MESSAGE, skipped=first.accepted_by)
    assert ("recipient" in first.error, second.error) == (True, "")
    assert SECRET not in repr(first)
    assert mail.recipients == [f"{SECRET}@example.org", "to@example.org", "cc@example.org"]


async def test_webhook_may_take_longer_than_apprise_would_wait():
    with webhook() as hook:
        hook.delay_s = 4.5
        assert (await send(hook.url.partition("?")[0], MESSAGE)).error == ""


async def test_failure_has_its_cause_and_no_secret():
    closed = f"127.0.0.1:{free_port()}/{SECRET}"
    with webhook() as hook:
        hook.status = 403
        attempts = send(hook.url, MESSAGE), send(f"json://{closed}", MESSAGE)
        results = await asyncio.gather(*attempts, sender.fetch(f"http://{closed}"))
    errors = [each.error for each in results]
    assert errors == ["it responds with status 403", "connection refused", "connection refused"]


@pytest.mark.filterwarnings("ignore:Session.login_data")
async def test_mail_needs_a_trusted_certificate_and_the_password(tmp_path, monkeypatch):
    ca, context = authority(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    (tmp_path / "ca").write_bytes(ca.pem)
    (tmp_path / "server").write_bytes(ca.issue("localhost").bundle)
    context.load_cert_chain(tmp_path / "server")

    def log_in(*arguments):
        return AuthResult(success=arguments[-1].password == b"right", handled=False)

    with mail_server(tls_context=context, authenticator=log_in, auth_required=True) as mail:
        url = mail.url.replace("mailto://127.0.0.1", "mailtos://me:right@localhost")
        assert "certificate" in (await send(url, MESSAGE)).error
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca"))
        refused, accepted = await asyncio.gather(send(url.replace("right", "wrong"), MESSAGE), send(url, MESSAGE))
    assert "password" in refused.error
    assert accepted.error == ""
    assert [each.splitlines() for each in mail.messages] == [["title", "one", "two"]]


async def test_process_shows_no_url_and_ends_at_its_time_limit():
    def senders():
        return [each for each in psutil.Process().children() if "rosterd.notify.sender_process" in _command(each)]

    with webhook() as hook:
        hook.status = None
        sending = asyncio.create_task(send(hook.url, MESSAGE))
        (process,) = await asyncio.to_thread(until, senders, "the process")
        assert SECRET not in repr((process.cmdline(), process.environ()))
        await asyncio.to_thread(until, lambda: hook.attempts, "its request")
        with hurried():
            assert "180 s" in (await sending).error
    assert not process.is_running()


def _command(process):
    try:
        return process.cmdline()
    except psutil.Error:  # a child of another test has ended
        return []
