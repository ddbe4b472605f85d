"""A whole balancer tells a mail server and a webhook of its problems."""

import json
import sys
import time

from rosterd.notify.store import Store
from testbed.authority import authority
from testbed.balancer import Balancer, replace
from testbed.receivers import SECRET, Inbox, mail_server, webhook

AFTER_S = 3
OWN_LINES = """
listen legacy
    bind {at}:8443 ssl crt {home}/own.pem crt {home}/large
    server old1 {at}:1 check
backend empty
backend off
    server old2 {at}:1 check disabled
"""
LOGS_IMPORTS = """
import runpy, sys

class Spy:
    def find_spec(self, name, path, target=None):
        if name in ("apprise", "rosterd.notify"):
            with open({file!r}, "a") as file:
                print(name, file=file)

sys.meta_path.insert(0, Spy())
runpy.run_module("rosterd", run_name="__main__")
"""


def wait_message(balancer: Balancer, inbox: Inbox, words: str) -> str:
    return balancer.until(lambda: next((each for each in inbox.messages if words in each), ""), f"{words!r}", 60)


def start_serving(balancer: Balancer):
    balancer.start()
    webs = balancer.add_web(), balancer.add_web()
    balancer.wait_served(*webs)
    return webs


def test_each_problem_is_sent_once_despite_a_restart_and_a_failing_receiver(tmp_path):
    settings = {"services": [{"name": "nodes", "check": {"path": "/check"}}]}
    with mail_server() as mail, webhook() as hook, Balancer(tmp_path, settings) as balancer:
        daemon, (web, _) = balancer.daemon, start_serving(balancer)
        worker = balancer.known_worker
        balancer.write_settings({"notify": {"urls": [hook.url, mail.url], "after_s": AFTER_S}})
        hook.status = 503
        web.server.break_checks()
        assert f"rosterd explain {web.name}" in wait_message(balancer, mail, "WARNING: down")
        assert "503" in wait_message(balancer, mail, "WARNING: message waits")
        assert balancer.known_worker == worker
        assert SECRET not in json.dumps(daemon.status())
        balancer.until(lambda: len(daemon.events("message.sent")) == 2, "both messages in the log")

        daemon.end()
        hook.status = 200
        daemon.start()
        wait_message(balancer, hook, "WARNING: down")
        balancer.until(lambda: not daemon.status()["message_error"], "no message to wait")
        web.server.mend_checks()
        for inbox in mail, hook:
            wait_message(balancer, inbox, f"RESOLVED: {web.name}")
            assert sum("WARNING: down" in each for each in inbox.messages) == 1
        assert len(hook.messages) == 2
        assert daemon.command("record", str(tmp_path / "recording")).returncode == 0
        with_secret = [each for each in tmp_path.rglob("*") if each.is_file() and SECRET.encode() in each.read_bytes()]
        assert with_secret == [daemon.settings_file]


def test_rejected_edit_is_sent_without_its_lines_while_another_receiver_hangs(tmp_path):
    with webhook() as hanging, webhook() as hook, Balancer(tmp_path) as balancer:
        web, _ = start_serving(balancer)
        hanging.status = None
        mark = balancer.daemon.mark()
        balancer.write_settings({"notify": {"urls": [hanging.url, hook.url], "after_s": AFTER_S}})
        balancer.daemon.wait_event("config.candidate_loaded", mark)
        web.agent.set_tags(state="drain")
        assert balancer.daemon.command("maint", "--service", "nodes").returncode == 0
        balancer.edit_template(f"{balancer.template.read_text()}\nbackend extra\n    hunter2 yes\n")
        message = wait_message(balancer, hook, "edit rejected")
        assert "unknown keyword" in balancer.daemon.status()["blueprint"]["error"]
        assert "hunter2" not in message
        assert "rosterd check" in message
        assert hook.messages == [message]
        assert message.count("Remedy") == 1
        balancer.until(lambda: hanging.attempts, "the other attempt")
        assert not balancer.daemon.events("message.failed")
        assert balancer.daemon.end() == 0


def test_heartbeat_needs_haproxy_and_usable_urls(tmp_path):
    urls = tmp_path / "urls"
    with webhook() as hook, Balancer(tmp_path) as balancer:
        daemon = balancer.daemon
        urls.write_text(f"{hook.url}\njsno://127.0.0.1/{SECRET}\n")
        balancer.write_settings({"notify": {"urls_file": str(urls), "heartbeat_url": hook.heartbeat_url, "after_s": 1}})
        start_serving(balancer)
        wait_message(balancer, hook, f"{urls}, line 2")
        balancer.kill_haproxy()
        daemon.wait_event("proxy.lost")
        replace(urls, hook.url)
        balancer.until(lambda: not daemon.status()["message_error"], "the corrected file")
        wait_message(balancer, hook, "CRITICAL: HAProxy")
        assert hook.heartbeats == []
        balancer.start_haproxy()
        assert balancer.until(lambda: hook.heartbeats, "a heartbeat") == [balancer.agent.name]


def test_own_backend_and_loaded_certificate_are_watched_with_the_key(tmp_path):
    ca, pem = authority(), tmp_path / "own.pem"
    pem.write_bytes(ca.issue("a", days=(-1, 1)).bundle)
    # HAProxy 2.6 crashes if it is asked for one of these.
    (tmp_path / "large").mkdir()
    names = [f"{'h' * 60}.{number:03}.example.org" for number in range(185)]
    for more in range(40, 140, 3):
        (tmp_path / "large" / f"{more}.pem").write_bytes(ca.issue("a", also=names + ["a.b"] * more).bundle)
    unwatched = {"proxy": {"watch_all": False}, "reload": {"watch_files": False}}
    with (
        webhook() as hook,
        Balancer(tmp_path, unwatched | {"services": [{"name": "nodes", "may_be_empty": True}]}) as balancer,
    ):
        daemon = balancer.daemon
        balancer.edit_template(balancer.template.read_text() + OWN_LINES.format(at=balancer.address, home=tmp_path))
        balancer.start()
        worker = balancer.known_worker
        assert (daemon.status()["severity"], daemon.status()["healthy"]) == ("ok", True)

        pem.write_bytes(ca.issue("a").bundle)  # HAProxy keeps the old one
        balancer.write_settings({"proxy": {"watch_all": True}, "notify": {"urls": [hook.url], "after_s": 0}})
        wait_message(balancer, hook, "old1")
        wait_message(balancer, hook, str(pem))
        status = daemon.status()
        assert {each["subject"] for each in status["problems"] if each["severity"] != "ok"} == {"legacy", str(pem)}
        assert [bool(each["expires_at"]) for each in status["other_certificates"]] == [True] * 35
        assert balancer.known_worker == worker

        assert daemon.command("reload").returncode == 0
        assert "legacy" in wait_message(balancer, hook, "RESOLVED")
        assert hook.types[-1] == "success"
        balancer.haproxy.ask("disable server legacy/old1")
        wait_message(balancer, hook, "UPDATE")
        assert hook.types[-1] == "info"


def test_daemon_that_keeps_dying_sends_its_problem(tmp_path):
    def lasted_s():
        return sum(each.lasted_s for each in Store(tmp_path, tmp_path).read().pending)

    with webhook() as hook, Balancer(tmp_path, {"notify": {"urls": [hook.url], "after_s": 5}}) as balancer:
        balancer.start()
        balancer.until(lambda: lasted_s() > 1.5, "the stored problem")
        balancer.daemon.close()
        killed_at = time.time()
        balancer.daemon.start()
        wait_message(balancer, hook, "not serving")
        (told,) = balancer.until(lambda: Store(tmp_path, tmp_path).read().announced, "the stored message")
        assert told.notice.began_at < killed_at


def test_commands_refuse_a_wrong_url_and_fail_unless_each_receiver_accepts(tmp_path):
    with mail_server() as mail, webhook() as hook, Balancer(tmp_path) as balancer:

        def exit_code(*arguments):
            done = balancer.daemon.command(*arguments)
            assert SECRET not in done.stdout + done.stderr
            return done.returncode

        balancer.agent.start()
        assert exit_code("notify", "--test") == 3
        balancer.write_settings({"notify": {"urls": [hook.url, mail.url], "heartbeat_url": hook.heartbeat_url}})
        assert exit_code("check") == exit_code("notify", "--test") == 0
        assert (len(mail.messages), len(hook.messages), hook.heartbeats) == (1, 1, [balancer.agent.name])
        hook.status = 404
        assert exit_code("notify", "--test") == 1
        assert len(mail.messages) == 2
        balancer.write_settings({"notify": {"urls": [hook.url.replace("json", "http")]}})
        assert exit_code("notify", "--test") == exit_code("check") == 3
        balancer.write_settings({"notify": {"urls": [mail.url.replace("://", "://me:p#w@")]}})
        assert (exit_code("notify", "--test"), exit_code("check")) == (1, 0)


def test_nothing_is_loaded_without_the_section_and_the_daemon_never_loads_apprise(tmp_path):
    with webhook() as hook, Balancer(tmp_path) as balancer:
        imported = tmp_path / "imported"
        balancer.daemon.program = (sys.executable, "-c", LOGS_IMPORTS.format(file=str(imported)))
        balancer.start()
        balancer.daemon.wait_event("problem.raised")
        assert not imported.exists()
        balancer.write_settings({"notify": {"urls": [hook.url], "after_s": 0}})
        wait_message(balancer, hook, "not serving")
        assert imported.read_text().split() == ["rosterd.notify"]
