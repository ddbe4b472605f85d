"""Entries that a tool or a rule has written into a list or a map, over reloads, edits and a restart of the daemon."""

import http.client
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import pytest

from rosterd.proxy.lists.entries import MAX_ENTRIES
from testbed.balancer import Balancer, replace
from tests.support import applying

TEMPLATE = """\
{%% extends "rosterd:shipped" %%}
{%% block frontend %%}
    http-request deny if { hdr_ip(x-client) -f %(bans)s }
    http-request set-map(%(plans)s) %%[hdr(x-user)] %%[hdr(x-plan)] if { hdr(x-plan) -m found }
    http-request return status 200 hdr x-plan %%[hdr(x-user),map_str(%(plans)s,none)] if { hdr(x-user) -m found }
{%% endblock %%}
"""


class Site(Balancer):
    def __init__(self, directory):
        super().__init__(directory)
        self.bans, self.plans = directory / "bans.lst", directory / "plans.map"
        self.bans.write_text("192.0.2.1\n192.0.2.2\n")
        self.plans.write_text("ann free\nbob free\ncem free\n")
        self.edit_template(TEMPLATE % {"bans": self.bans, "plans": self.plans})

    def request(self, **headers):
        with closing(http.client.HTTPConnection(self.address, self.haproxy.port, 30)) as connection:
            connection.request("GET", "/", headers={f"x-{name}": value for name, value in headers.items()})
            return connection.getresponse()

    def plans_of(self, *users):
        return [self.request(user=user).getheader("x-plan") for user in users]

    def banned(self):
        return {line.partition(" ")[2] for line in self.haproxy.ask(f"show acl {self.bans}").split("\n") if line}

    def reload(self, *options):
        done = self.daemon.command("reload", *options)
        assert done.returncode == 0, done.stderr

    def wait_counts(self, expected):
        def counts():
            return {row["file"]: row["count"] for row in self.daemon.status()["run_time_entries"]}

        self.until(lambda: counts() == {str(file): count for file, count in expected.items()}, f"counts {expected}", 90)


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path) as made:
        made.start()
        made.wait_served(made.add_web())
        made.reload("--if-changed")
        yield made


@pytest.mark.stored_data
def test_entries_outlast_reloads_and_edits_until_a_reload_from_the_files(site):
    site.haproxy.ask(f"add acl {site.bans} 198.51.100.0/24; del acl {site.bans} 192.0.2.1")
    site.haproxy.ask(f"set map {site.plans} ann paid; set map {site.plans} bob paid")
    site.request(user="dee", plan="trial")
    site.request(user="root paid", plan="x")
    site.reload()
    assert site.banned() == {"192.0.2.2", "198.51.100.0/24"}
    assert site.plans_of("ann", "bob", "cem", "dee", "root") == ["paid", "paid", "free", "trial", "none"]
    site.wait_counts({site.bans: 2, site.plans: 3})
    assert f"{site.plans}: 3 run-time entries" in site.daemon.command("status").stdout

    replace(site.plans, "ann free\nbob closed\ncem free\n")
    site.reload("--if-changed")
    assert site.plans_of("ann", "bob", "dee") == ["paid", "closed", "trial"]

    worker = site.running().pid
    site.daemon.end()
    replace(site.bans, "192.0.2.1\n192.0.2.3\n")
    replace(site.plans, "ann closed\nbob closed\ncem free\n")
    site.edit_template(site.template.read_text().replace("deny if", "deny deny_status 429 if"))
    site.daemon.start()
    site.wait_other_worker(worker)
    site.reload("--if-changed")
    assert site.banned() == {"192.0.2.3", "198.51.100.0/24"}
    assert site.plans_of("ann", "bob", "dee") == ["closed", "closed", "trial"]

    site.reload("--from-files")
    assert (site.banned(), site.plans_of("dee")) == ({"192.0.2.1", "192.0.2.3"}, ["none"])
    assert site.daemon.events("list.entries_lost") == []


def test_entries_outlast_a_rejected_file_but_not_one_that_is_too_large(site):
    site.haproxy.ask(f"add acl {site.bans} 198.51.100.1")
    replace(site.bans, "no address\n")
    site.daemon.wait_event("file.rejected")
    worker = site.running().pid
    site.edit_template(site.template.read_text().replace("deny if", "deny deny_status 429 if"))
    site.wait_other_worker(worker)
    site.wait_converged()
    assert site.request(client="198.51.100.1").status == 429

    replace(site.bans, "192.0.2.2\n")
    site.reload("--if-changed")
    assert site.banned() == {"192.0.2.2", "198.51.100.1"}

    replace(site.bans, "".join(f"10.{n >> 16}.{n >> 8 & 255}.{n & 255}\n" for n in range(MAX_ENTRIES + 1)))
    site.reload("--if-changed")
    assert [site.request(client=client).status for client in ("10.0.0.1", "198.51.100.1")] == [429, 200]
    site.wait_counts({site.bans: None})


def test_apply_and_its_rollback_keep_a_ban(tmp_path):
    def listed():
        return set(haproxy.ask(f"show acl {site.etc}/bans.lst").split()[1::2])

    with applying.edited(tmp_path, webs=1) as site:
        haproxy, file = site.balancer.haproxy, site.public / "bans.lst"
        file.write_text("192.0.2.1\n")
        site.add_rule(file.name)
        site.load_directly()
        haproxy.ask(f"add acl {site.etc}/bans.lst 198.51.100.1")
        worker = site.balancer.running().pid

        file.write_text("192.0.2.2\n")
        assert applying.apply(site)["changed"]
        assert (listed(), site.balancer.running().pid) == ({"192.0.2.2", "198.51.100.1"}, worker)

        file.write_text("192.0.2.3\n")
        site.replace(applying.TEMPLATE, applying.GOOD_CHECK, applying.WRONG_CHECK)
        assert "restored" in applying.apply(site)["error"]
        assert listed() == {"192.0.2.2", "198.51.100.1"}


@contextmanager
def banning(site, per_s):
    """Yield the bans that HAProxy has acknowledged to a tool."""
    acknowledged, done = set(), threading.Event()

    def ban():
        began_at = time.monotonic()
        for number in range(per_s * 300):
            address = f"10.0.{number >> 8}.{number & 255}"
            with suppress(OSError):
                if site.haproxy.ask(f"add acl {site.bans} {address}") == "\n":
                    acknowledged.add(address)
            if done.wait(began_at + number / per_s - time.monotonic()):
                return

    with ThreadPoolExecutor() as pool:
        tool = pool.submit(ban)
        try:
            yield acknowledged
        finally:
            done.set()
        tool.result()


@pytest.mark.stored_data
def test_no_acknowledged_ban_is_lost_in_ten_reloads_and_edits(site):
    with site.traffic(rate=20), banning(site, per_s=100) as acknowledged:
        for number in range(10):
            site.until(lambda least=10 * (number + 1): len(acknowledged) >= least, "more bans")
            replace(site.bans, f"192.0.2.{number}\n")
            site.reload()
    assert site.daemon.status()["reloads"] >= 10
    assert site.banned() == {*acknowledged, "192.0.2.9"}
