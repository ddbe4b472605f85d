"""An edit whose `haproxy -c` takes long, as beside a large map."""

import pytest

from rosterd.reconcile.apply.validator import MAX_TRIES
from testbed.balancer import Balancer, replace
from testbed.haproxy_process import BINARY

WRAPPER = """\
#!/bin/sh
{binary} "$@" || exit
case "$*" in *' -c '*) grep -qs edited "$4" || exit 0 ;; *) exit 0 ;; esac
echo >>{folder}/checks
. {folder}/after-check
"""
"""Runs `after-check` once HAProxy has accepted the edit."""
EDIT = """\
{%% extends "rosterd:shipped" %%}
{%% block frontend %%}
    http-request return status 200 content-type text/plain lf-file %s if { path /edited }
{%% endblock %%}
"""


class Site(Balancer):
    def __init__(self, directory):
        wrapper = directory / "slow-haproxy"
        super().__init__(directory, {"proxy": {"binary": str(wrapper), "validate_timeout_s": 120}})
        wrapper.write_text(WRAPPER.format(binary=BINARY, folder=directory))
        wrapper.chmod(0o755)
        self.page = directory / "page.txt"
        self.page.write_text("new")
        self.gate = directory / "gate"

    @property
    def checks(self):
        file = self.directory / "checks"
        return len(file.read_text()) if file.exists() else 0

    def edit(self, after_check):
        (self.directory / "after-check").write_text(after_check)
        self.edit_template(EDIT % self.page)

    def edit_until_gate_opens(self):
        self.edit(f"for _ in $(seq 2400); do [ -e {self.gate} ] && break; sleep 0.05; done\n")
        self.until(lambda: self.checks, "the edit's validation")

    def wait_edited(self):
        self.until(lambda: self.get(path="/edited")[1] == "new", "the edit to apply")


@pytest.fixture
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("b")) as made:
        made.start()
        yield made


def test_servers_come_and_go_during_the_validation_and_the_reload_has_them(site):
    staying, leaving = site.add_web(), site.add_web()
    site.wait_served(staying, leaving)
    site.wait_converged()
    mark = site.daemon.mark()
    with site.traffic():
        site.edit_until_gate_opens()
        site.leave(leaving)
        site.wait_gone(leaving.name)
        joining = site.add_web()
        site.until(lambda: joining.address in site.answering(), "the new server to get requests")
        assert site.daemon.events("proxy.reloaded", mark) == []
        site.gate.touch()
        site.wait_edited()
        site.wait_converged()
    assert site.running_names() == {staying.name, joining.name}
    assert (site.checks, len(site.daemon.events("proxy.reloaded", mark))) == (1, 1)


def test_file_that_breaks_after_its_validation_is_never_loaded(site):
    site.wait_served(site.add_web())
    site.wait_converged()
    mark = site.daemon.mark()
    site.edit_until_gate_opens()
    replace(site.page, "%[no_such_fetch]")
    site.gate.touch()
    site.daemon.wait_event("config.candidate_rejected", mark)
    assert site.daemon.events("reload.failed", mark) == []
    assert "edited" not in site.haproxy.config.read_text()


def test_file_that_changes_during_each_validation_does_not_keep_the_edit_out(site):
    site.wait_served(site.add_web())
    site.wait_converged()
    site.edit(f'[ "$(wc -l <{site.directory}/checks)" -gt 9 ] || touch {site.page}\n')
    site.wait_edited()
    assert MAX_TRIES + 1 <= site.checks <= MAX_TRIES + 2, "one more may have begun during the debounce"
