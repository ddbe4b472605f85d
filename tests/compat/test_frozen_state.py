"""What 0.7.0 has begun to store on a host opens whole. freeze.py has recorded it from a running host."""

import asyncio
import json
import shutil
from dataclasses import asdict
from pathlib import Path

import pytest

from rosterd.proxy.referenced_files.references import Reference
from rosterd.proxy.referenced_files.store import Store
from rosterd.proxy.referenced_files.versions import read_version
from rosterd.serf.missing_search import MissingSearch
from rosterd.system.state_writer import StateWriters
from rosterd_node.hosts import config, twins
from tests.compat.frozen_engine import FROZEN
from tests.compat.releases import V0_7, V0_8, V0_9, V0_10, V0_11, V0_12, V0_13, since

pytestmark = pytest.mark.stored_data

ADMISSIONS = {
    V0_7: {
        "web1": twins.Admission(number=1798729991, address="10.213.112.11"),
        "web2": twins.Admission(number=1798729997, address="10.213.112.12"),
    },
    V0_8: {
        "web1": twins.Admission(number=1798767583, address="10.213.81.11"),
        "web2": twins.Admission(number=1798767591, address="10.213.81.12"),
    },
    V0_9: {
        "web1": twins.Admission(number=1798872938, address="10.213.152.11"),
        "web2": twins.Admission(number=1798872946, address="10.213.152.12"),
    },
    V0_10: {
        "web1": twins.Admission(number=1798970908, address="10.213.228.11"),
        "web2": twins.Admission(number=1798970936, address="10.213.228.12"),
    },
    V0_11: {
        "web1": twins.Admission(number=1799076997, address="10.213.187.11"),
        "web2": twins.Admission(number=1799077007, address="10.213.187.12"),
    },
    V0_12: {
        "web1": twins.Admission(number=1799160161, address="10.213.68.11"),
        "web2": twins.Admission(number=1799160180, address="10.213.68.12"),
    },
    V0_13: {
        "web1": twins.Admission(number=1799443066, address="10.213.207.11"),
        "web2": twins.Admission(number=1799443071, address="10.213.207.12"),
    },
}


@pytest.fixture(params=since(V0_7))
def commit(request):
    return request.param


@pytest.fixture
def state(tmp_path, commit):
    return shutil.copytree(FROZEN / commit, tmp_path / "state")


def test_missing_node_can_be_given_up_and_keeps_its_other_fields(state):
    file = state / "missing-nodes.json"
    (before,) = json.loads(file.read_bytes())["machines"]

    async def give_up():
        has_read = asyncio.Event()
        search = MissingSearch(
            join=None,
            interval_s=1,
            warning_s=1,
            state_dir=state,
            writers=StateWriters(),
            latest=has_read.set,
            show=print,
        )
        running = asyncio.create_task(search.run())
        await asyncio.wait_for(has_read.wait(), 60)
        assert await search.give_up("web2")
        running.cancel()

    asyncio.run(give_up())
    (after,) = json.loads(file.read_bytes())["machines"]
    assert after.items() >= (before | {"is_given_up": True}).items()


def test_admissions_open_whole(state, commit):
    admissions = twins.parse_admissions(config.read_stored(state / config.ADMISSIONS.name)["hosts"])
    assert admissions == ADMISSIONS[commit]


def test_loaded_files_keep_their_digests_and_their_last_good_copies(state):
    """With another digest, an upgrade would take each file for changed, and reload."""
    store = Store(state / "haproxy.cfg", state)
    record = store.read_record()
    assert (asdict(record) | {"version": 1}).items() >= json.loads((state / "loaded-files.json").read_bytes()).items()
    assert len(record.good) == 2
    copies = {name: store.copy_path(name, digest) for name, digest in record.good.items()}
    store.prune(copies.values())
    for name, copy in copies.items():
        original = shutil.copyfile(copy, state / Path(name).name)
        assert read_version(Reference(name, original, state), None, lambda *_: None).digest == record.loaded[name]
