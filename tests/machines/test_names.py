"""A machine with `--exact-name`, under load: a manual state, a power cut, a clone and a new address."""

import time

import pytest

from tests.machines.cluster import answered, answers, servers_at, stopwatch, tell_haproxy, traffic, until
from tests.machines.conftest import Served
from tests.machines.machine import Machine


def stay_out_until_put_back(served: Served) -> float:
    """Wait for web1's server, put it back, and return when that began."""
    until(lambda: servers_at(served.balancer, served.webs[0]) == {"web1"}, "server of web1")
    assert served.webs[0].run("rosterd-node status").code == 1
    began_at = time.monotonic()
    served.balancer.succeed("rosterd ready --local --wait 300 web1")
    assert answers(served.balancer) == {"web1", "web2"}
    return began_at


def test_local_drain_keeps_a_machine_out_over_its_reboot(served: Served) -> None:
    balancer, web = served.balancer, served.webs[0]
    with traffic(served.cluster, balancer) as load, stopwatch("reboot with a drain"):
        balancer.succeed("rosterd drain --local --wait 60 web1")
        out_at = time.monotonic()
        web.shut_down()
        assert servers_at(balancer, web) == {"web1"}
        web.boot()
        back_at = stay_out_until_put_back(served)
    assert answered(load, out_at, back_at) == {"web2"}


@pytest.mark.parametrize("end", [Machine.shut_down, Machine.cut_power])
def test_disabled_server_stays_out_over_a_boot(served: Served, end) -> None:
    balancer, web = served.balancer, served.webs[0]
    with traffic(served.cluster, balancer) as load:
        assert tell_haproxy(balancer, "disable server nodes/web1") == ""
        out_at = time.monotonic()
        until(lambda: all(sample.sent > out_at for sample in load.samples[-50:]), "end of the earlier requests")
        end(web)
        web.boot()
        back_at = stay_out_until_put_back(served)
    assert answered(load, out_at, back_at) == {"web2"}


def until_served_with_a_suffix(served: Served, web: Machine, joined_at: str) -> None:
    until(lambda: web.run("rosterd-node status").code == 0, "service with a suffix")
    (name,) = servers_at(served.balancer, web)
    assert name.startswith(f"{web.name}-")
    for command in ("rosterd-node status", "journalctl --unit=rosterd-agent"):
        assert f"joined at {joined_at}" in web.succeed(command)


def test_clone_leaves_the_name_to_its_original_even_while_that_is_off(served: Served, web3: Machine) -> None:
    balancer = served.balancer
    web3.succeed(served.join_line("--exact-name"))
    with traffic(served.cluster, balancer):
        web3.shut_down()
        clone = served.cluster.clone(web3)
        try:
            until_served_with_a_suffix(served, clone, web3.address)
            web3.boot()
            until(lambda: servers_at(balancer, web3) == {"web3"}, "return of the original")
            assert f"alive member at {web3.address}" in clone.run(served.join_line("--exact-name")).output
            clone.succeed(f"rosterd-node leave && {served.join_line('--exact-name --name web4')}")
            assert (servers_at(balancer, web3), servers_at(balancer, clone)) == ({"web3"}, {"web4"})
        finally:
            clone.shut_down()


def test_machine_at_a_new_address_has_a_suffix_until_it_joins_again(served: Served, web3: Machine) -> None:
    join = served.join_line("--exact-name")
    web3.succeed(join)
    with traffic(served.cluster, served.balancer):
        joined_at, web3.address = web3.address, served.cluster.network.new_address()
        web3.reboot()
        until_served_with_a_suffix(served, web3, joined_at)
        with stopwatch("name at a new address"):
            web3.succeed(join)
        assert servers_at(served.balancer, web3) == {"web3"}
