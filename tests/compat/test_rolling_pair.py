"""Two balancers with an own file are upgraded in turn and rolled back, with a manual state and a tool's bans."""

from contextlib import ExitStack

from tests.compat.releases import PRESENT, ShippedBalancer

TEMPLATE = """\
defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
    option idle-close-on-response
listen nodes
    bind {{ proxy.http_bind }}
    http-request deny if { src -f BANS }
{% for server in services.nodes.servers %}
    {{ server.line }} check
{% endfor %}
"""
EARLY, LATE = "192.0.2.1", "192.0.2.2"


def file_of(balancer):
    return balancer.directory / "bans.lst"


def bans(balancer):
    return {line.split()[1] for line in balancer.haproxy.ask(f"show acl {file_of(balancer)}").splitlines() if line}


def send(balancer, verb, address):
    assert balancer.haproxy.ask(f"{verb} acl {file_of(balancer)} {address}").strip() == ""


def test_manual_state_and_bans_outlast_an_upgrade_and_its_way_back(tmp_path_factory, release):
    with ExitStack() as stack:
        one, other = pair = [stack.enter_context(ShippedBalancer(tmp_path_factory.mktemp("b"), release)) for _ in "12"]
        other.agent.join = (one.agent.gossip,)
        for each in pair:
            file_of(each).write_text("")
            each.template.write_text(TEMPLATE.replace("BANS", str(file_of(each))))
            each.start()
        *serving, manual = [one.add_node(release) for _ in range(3)]
        for each in pair:
            each.wait_served(*serving, manual)
            each.succeed(release, "maint", "--local", manual.name)
            send(each, "add", EARLY)
        loads = [stack.enter_context(each.traffic(rate=50)) for each in pair]

        def switch(balancer, version, expected):
            balancer.switch_to(version)
            assert bans(balancer) == expected
            balancer.succeed(version, "reload")
            assert bans(balancer) == expected
            assert balancer.running_server(manual.name).state.value == "maint"

        for each in pair:
            switch(each, PRESENT, {EARLY})
            send(each, "add", LATE)
        for each in pair:
            switch(each, release, {EARLY, LATE})
            send(each, "del", EARLY)
        switch(one, PRESENT, {LATE})  # the store of its first upgrade still has the lifted ban
        print(f"{sum(len(load.samples) for load in loads)} requests")  # noqa: T201
