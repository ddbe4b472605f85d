"""Each file of the state directory gets a change that could not be written at the time, without a further change.

A row builds the file's owner and changes its fact once. tests/faults/test_disk.py has the daemon on a full disk.
"""

import asyncio
import json
import os
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from structlog.testing import capture_logs

from rosterd.config.editing.good_overrides import GoodOverrides
from rosterd.config.editing.last_good import GoodTemplate
from rosterd.config.templates.template import Template
from rosterd.daemon.maintenance import Maintenance
from rosterd.daemon.manual_states_file import ManualStatesFile
from rosterd.members.known_balancers import KnownBalancers
from rosterd.model import AdminState, Snapshot
from rosterd.model.counters import Sample
from rosterd.notify.messenger import BalancerAccess, Messenger
from rosterd.notify.store import Store as MessageStore
from rosterd.proxy.referenced_files.references import Reference
from rosterd.proxy.referenced_files.store import Store
from rosterd.proxy.referenced_files.tracker import FileTracker
from rosterd.reconcile.decide.balancer_keeper import BalancersFile
from rosterd.reconcile.decide.guard_file import GuardFile
from rosterd.reconcile.manual.states import Lasting
from rosterd.reconcile.manual.stored import StoredStates
from rosterd.releases import deploy_query
from rosterd.releases.canary import Release, Rollback
from rosterd.releases.switch import Switch
from rosterd.serf.host_lists import HostLists
from rosterd.serf.missing_search import MissingSearch
from rosterd.serf.queries import maintenance_query
from rosterd.settings import Settings
from rosterd.settings.notify import NotifySettings
from rosterd.settings.overrides import Overrides
from rosterd.steering import rollback_file
from rosterd.system import state_writer
from rosterd.system.files import place_beside
from rosterd.system.state_writer import StateWriters
from rosterd_node.hosts.list_server import ListServer
from rosterd_node.hosts.listing import PORTS
from testbed.loopback import free_address
from testbed.members import record, table_of
from tests.support.loop import loop_beside_haproxy
from tests.support.node_machine import KEY
from tests.support.waiting import until

pytestmark = pytest.mark.stored_data

LIST_PORT = 7948


@asynccontextmanager
async def running(part):
    task = asyncio.create_task(part())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait({task})


@asynccontextmanager
async def started_loop(owner, *members, **settings):
    """Yield a control loop that has made its first passes. It brings its own writers."""
    settings = Settings.model_validate({"proxy": {"state_dir": owner.folder}, **settings})
    async with loop_beside_haproxy(owner.folder, settings) as loop:
        owner.writers = loop.writers
        loop.members(record("web1", port="80"), *members)
        await loop.turns(3, step_s=1.0)
        yield loop


async def prove_a_template(owner):
    await GoodTemplate(owner.folder, owner.writers).keep(Template("proven", "# the proven template\n"))


async def prove_two_edits_of_overrides(owner):
    good, file = GoodOverrides(owner.folder, owner.writers), owner.folder / "overrides.toml"
    with patch.dict(os.environ, ROSTERD_OVERRIDES=str(file)):
        for level in ("error", "debug"):
            await good.keep(Overrides({file: {"log": {"level": level}}}))


async def write_a_machine_off(owner):
    await GuardFile(owner.folder, owner.writers).save(frozenset({("nodes", "web1")}))


async def lose_a_balancer(owner):
    BalancersFile(owner.folder, owner.writers).save_soon(KnownBalancers(failed=frozenset({"lb2"})))


async def take_a_machine_out(owner):
    stored = StoredStates()
    stored.add(("nodes", "web1"), AdminState.MAINT, table_of(record("web1", port="80")))
    file = ManualStatesFile(owner.folder, owner.writers)
    file.read()
    file.save_soon(Lasting(stored.all, {}, {}))
    await until(owner.has_failed)


async def declare_a_site(owner):
    shop = record("shop1", "10.0.0.2", role="shop", port="80", hosts="shop.test")
    async with started_loop(owner, shop, declared=[{"hosts": ["*.test"]}]):
        pass


async def close_a_site(owner):
    async with started_loop(owner) as loop:
        message = maintenance_query.Message(maintenance_query.Switches(1, frozenset({"shop"})))
        parts = loop.parts
    maintenance = Maintenance(
        settings=loop.settings,
        state=parts.state,
        rollout=parts.rollout,
        close_services=parts.decider.close_services,
        wakeup=parts.wakeup,
        writers=owner.writers,
    )
    await maintenance.answer(maintenance_query.payload_of(message))


async def roll_a_canary_back(owner):
    canary = {"name": "next", "match": {"role": "next"}, "canary_of": "shop", "canary_percent": 10}
    async with started_loop(owner, services=[{"name": "shop"}, canary | {"canary_rollback": True}]) as loop:
        rollback = Rollback(Release.of(loop.settings.services[1], ()), Sample(5, 5), Sample(50, 1))
        canaries = loop.control.steering.canaries
        await canaries.answer(json.dumps(rollback_file.fields_of({"next": rollback})).encode())
        await canaries.on_reading(None)


async def begin_a_deploy(owner):
    async with started_loop(owner) as loop:
        await loop.control.steering.deploys.answer(deploy_query.payload_of(Switch("1", "shop/web", "1", "ann")))


async def end_a_connecting_check(owner):
    (owner.folder / "unauthorized-checks.json").write_text('{"version": 1, "services": ["gone"]}')
    async with started_loop(owner):
        pass


def tracker_of_a_list(folder, writers):
    async def find(_text):
        return {"blocked.lst": Reference("blocked.lst", folder / "blocked.lst", folder)}

    (folder / "blocked.lst").write_text("192.0.2.1\n")
    return FileTracker(Store(folder / "haproxy.cfg", folder), find, writers)


async def load_a_list(owner):
    tracker = tracker_of_a_list(owner.folder, owner.writers)
    async with tracker.reloading("a text"):
        await tracker.note_reload(1, "a text", dict(tracker.files))
        await tracker.save()


async def list_a_container(owner):
    keyring, address, server = owner.folder / "keyring", free_address(), ListServer()
    keyring.write_text(json.dumps([KEY]))
    server.publish({"shop-1": {"role": "shop", "port": str(PORTS[0])}})
    lists = HostLists(SimpleNamespace(snapshot_read=print), keyring, owner.folder / "hosts.json", owner.writers)
    host = record("web1-agent", address, **{"registrar.host": "web1", "registrar.list": str(LIST_PORT)})
    lists.snapshot_read(Snapshot((host,), 0))
    async with server.serving(address, LIST_PORT, lambda: [KEY]), running(lists.run):
        await until(owner.has_failed)


async def lose_a_machine(owner):
    snapshots = iter(Snapshot((record("web1", status=status, port="80"),), 0) for status in ("alive", "failed"))
    search = MissingSearch(
        join=None,
        interval_s=0.01,
        warning_s=1.0,
        state_dir=owner.folder,
        writers=owner.writers,
        latest=lambda: next(snapshots, None),
        show=print,
    )
    async with running(search.run):
        await until(owner.has_failed)


async def name_the_sender(owner):
    balancer = BalancerAccess(NotifySettings, lambda: "lb1", lambda: None, dict, tuple, bool, bool)
    messenger = Messenger(balancer, MessageStore(owner.folder, owner.folder), owner.writers, time.monotonic)
    async with running(messenger.run):
        await until(owner.has_failed)


ROWS = {
    "last-good.cfg.j2": (prove_a_template, "template.backup_failed", "the proven template"),
    "last-good.overrides.json": (prove_two_edits_of_overrides, "settings.backup_failed", '"level": "debug"'),
    "guard.json": (write_a_machine_off, "guard.backup_failed", '"member": "web1"'),
    "balancers.json": (lose_a_balancer, "balancers.backup_failed", '"lb2"'),
    "manual-states.json": (take_a_machine_out, "manual_states.backup_failed", '"state": "maint"'),
    "declared-services.json": (declare_a_site, "claims.backup_failed", "shop.test"),
    "maintenance.json": (close_a_site, "maintenance.backup_failed", '"shop"'),
    "canary-rollbacks.json": (roll_a_canary_back, "canary.backup_failed", '"next"'),
    "deploys.json": (begin_a_deploy, "deploy.backup_failed", "shop/web"),
    "unauthorized-checks.json": (end_a_connecting_check, "checks.backup_failed", '"services": []'),
    "loaded-files.json": (load_a_list, "file.backup_failed", "blocked.lst"),
    "hosts.json": (list_a_container, "host_list.unsaved", "shop-1"),
    "missing-nodes.json": (lose_a_machine, "missing_node.unsaved", '"member": "web1"'),
    "messages.json": (name_the_sender, "messages.backup_failed", '"lb1"'),
}
"""For each file: the change, the event of a failed write, and what the file has after that change."""


@pytest.mark.parametrize("name", ROWS)
async def test_change_is_stored_once_the_file_can_be_written(tmp_path, monkeypatch, name):
    change, event, fact = ROWS[name]
    file, obstacle = tmp_path / name, place_beside(tmp_path / name)
    monkeypatch.setattr(state_writer, "RETRY_EVERY_S", 0.01)

    def is_stored():
        return file.exists() and fact in file.read_text()

    def failures():
        return [line for line in logs if line["event"] == event]

    obstacle.mkdir()
    owner = SimpleNamespace(folder=tmp_path, writers=StateWriters(), has_failed=lambda: bool(failures()))
    with capture_logs() as logs:
        await change(owner)
        await owner.writers.retry()
        assert not is_stored()
        async with running(owner.writers.run):
            obstacle.rmdir()
            await until(is_stored)
    assert len(failures()) == 1


async def test_list_gets_its_last_good_copy_with_the_next_reload(tmp_path):
    tracker, obstacle = tracker_of_a_list(tmp_path, StateWriters()), tmp_path / "haproxy.cfg.copies"
    tracker.set_watching(is_on=True)
    obstacle.touch()
    await tracker.track("a text")
    await tracker.read_all()
    obstacle.unlink()
    async with tracker.reloading("a text"):
        assert [copy.read_text() for copy in obstacle.glob("*")] == ["192.0.2.1\n"]
