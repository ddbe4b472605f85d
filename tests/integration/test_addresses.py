"""The daemon reads the addresses of its machine from the kernel."""

import asyncio
import json
import resource
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import IPv4Address, ip_address
from itertools import pairwise

import pytest
from structlog.testing import capture_logs

from rosterd.model import Address
from rosterd.system.network import STALE, UNKNOWN, LocalAddresses, read_addresses
from testbed.balancer import until
from testbed.island import Island


def by_ip() -> frozenset[Address]:
    """Return the addresses that the program ip lists."""
    shown = json.loads(subprocess.run(["ip", "-json", "address"], capture_output=True, check=True).stdout)
    return frozenset(ip_address(each["local"]) for link in shown for each in link.get("addr_info", ()))


@pytest.mark.skipif(shutil.which("ip") is None, reason="needs the program ip (package iproute2) to compare with")
def test_all_addresses_of_all_interfaces_are_read() -> None:
    """IPv4 and IPv6, also when an interface has several."""
    until(lambda: read_addresses() == by_ip(), "both to list the same; other tests add and remove addresses")
    assert IPv4Address("127.0.0.1") in read_addresses()


def test_changed_addresses_are_reported_once() -> None:
    """Without a change, the next reading reports nothing."""
    reported: list[frozenset[Address]] = []
    local = LocalAddresses(reported.append)

    def is_up_to_date() -> bool:
        for _ in range(3):
            local.look()
        return reported[-1] == read_addresses()

    until(is_up_to_date, "a report of the newest addresses; other tests add and remove some")
    assert all(before != after for before, after in pairwise(reported))


@contextmanager
def no_socket() -> Iterator[None]:
    """Make each new socket fail: the process may open no further descriptor."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_failed_reading_is_logged_once_and_repeated() -> None:
    reported: list[frozenset[Address]] = []
    local = LocalAddresses(reported.append)
    with no_socket(), capture_logs() as lines:
        for _ in range(3):
            local.look()
    assert [(line["event"], line["effect"]) for line in lines] == [("addresses.unread", UNKNOWN)]
    assert reported == []
    local.look()
    assert IPv4Address("127.0.0.1") in reported[0]


def test_failed_reading_keeps_the_known_addresses() -> None:
    reported: list[frozenset[Address]] = []
    local = LocalAddresses(reported.append)
    local.look()
    with no_socket(), capture_logs() as lines:
        local.look()
    assert [line["effect"] for line in lines] == [STALE]
    assert len(reported) == 1


async def test_new_address_is_known_when_the_kernel_announces_it() -> None:
    """The next periodic reading is an hour away, so only the kernel's announcement can be the cause."""
    known: list[frozenset[Address]] = []
    local = LocalAddresses(known.append, reread_s=3600.0)
    local.look()
    following = asyncio.create_task(local.run())
    try:
        with Island() as island:
            await asyncio.sleep(0.1)  # the task listens
            further = ip_address(await asyncio.to_thread(island.outside))
            async with asyncio.timeout(60.0):
                while further not in known[-1]:  # noqa: ASYNC110  nothing announces it to the test
                    await asyncio.sleep(0.01)
        async with asyncio.timeout(60.0):
            while further in known[-1]:  # noqa: ASYNC110  the same
                await asyncio.sleep(0.01)
    finally:
        following.cancel()
        with suppress(asyncio.CancelledError):
            await following
