"""Plans for services that are added and removed, with a template whose backends HAProxy can add at run time."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from rosterd.config.revision import ConfigRevision
from rosterd.model import (
    AddBackend,
    AdminState,
    Backend,
    Desired,
    HostChange,
    Nothing,
    Plan,
    Reload,
    RemoveBackend,
    Running,
    RunningServer,
    Runtime,
    Server,
    SetWeight,
)
from rosterd.reconcile.plan.diff import PlanningContext
from rosterd.reconcile.plan.planner import PlannerInput, next_plan
from rosterd.reconcile.plan.running_config import RunningConfig, config_of
from rosterd.settings import ProxySettings, ServiceSettings, Settings
from tests.support.rendering import blueprint_of, compile_template, desired_of

TEMPLATE = compile_template(
    """\
global
    description rosterd:{{ structure }}
defaults all
    mode http
frontend f from all
    use_backend %[req.hdr(host),map_str({{ proxy.hosts_file }})]
{% for service in services | unique(attribute="balance") %}
defaults {{ service.balance }} from all
    balance {{ service.balance }}
{% endfor %}
{% for service in services %}
backend {{ service.name }} from {{ service.balance }}
{% if service.wait_for_server_s %}
    server rosterd:wait {{ proxy.wait_socket }}.{{ service.protocol }}.{{ service.name }} backup non-stick
{% endif %}
{% for server in service.servers %}
    server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }} weight {{ server.weight }} check
{% endfor %}
{% endfor %}
""",
    "t.j2",
)
PATH = str(ProxySettings().hosts_file)
WEB = Server("web", 1, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY)
FIRST, SHOP = ServiceSettings(name="first"), ServiceSettings(name="shop", hosts=("shop",))
OTHER = SHOP.model_copy(update={"balance": "random"})
ADDED, HOST = AddBackend("shop", "roundrobin"), HostChange("shop", "shop", PATH, "add")


def blueprint(*services: ServiceSettings, apply: str = "runtime") -> ConfigRevision:
    """Return the blueprint of these services."""
    proxy = ProxySettings.model_validate({"apply_mode": apply})
    return blueprint_of(Settings(proxy=proxy, services=services), TEMPLATE)


def desired(of: ConfigRevision) -> Desired:
    """Return the desired state with one server in each service."""
    return desired_of(of, tuple(Backend(service.name, (WEB,)) for service in of.settings.services))


def runs(state: Desired, version: str = "3.4.7", weight: int = 100) -> Running:
    """Return what a worker runs that has the servers of this state, with this weight in the service `shop`."""
    server = RunningServer("web", 1, WEB.address, 80, 100, AdminState.READY, up=True, checked=True)
    backends = {
        each.service: {"web": replace(server, weight=weight) if each.service == "shop" else server}
        for each in state.backends
    }
    return Running(version, 1, state.structure, backends, {("shop", "web"): 0})


def situation(now: ConfigRevision, was: ConfigRevision, version: str = "3.4.7", **changes: object) -> PlannerInput:
    """Return the situation of an HAProxy that was started with one text and should run another."""
    before = desired(was)
    made = PlannerInput(
        desired=desired(now),
        settings=now.settings,
        running=runs(before, version),
        running_config=config_of(before, 1),
        context=PlanningContext(),
        on_trial=True,
    )
    return replace(made, **changes)  # type: ignore[arg-type]


def many(number: int) -> tuple[Server, ...]:
    """Return this number of servers."""
    return tuple(replace(WEB, name=f"web-{each:04}", id=each) for each in range(1, number + 1))


def details(plan: Plan | None) -> list[str]:
    """Return the reasons of a reload, and assert that the plan has no action before it."""
    assert isinstance(plan, Reload)
    assert plan.actions == ()
    return [reason.detail for reason in plan.reasons]


def test_new_service_gets_its_backend_and_its_servers_and_then_its_hosts() -> None:
    """No host name leads to the service before one of its servers has passed its first check."""
    now, was = blueprint(FIRST, SHOP), blueprint(FIRST)
    first = situation(now, was)
    plan = next_plan(first).plan
    assert isinstance(plan, Runtime)
    assert [type(action).__name__ for action in plan.actions] == ["AddBackend", "AddServer"]
    assert plan.actions[0] == ADDED

    text = first.running_config.after(plan.actions, first.desired)
    checked = replace(first, running_config=text, running=runs(first.desired, weight=0))
    assert next_plan(checked).plan == Runtime((SetWeight("shop", "web", 100), HOST), ())
    text = text.after([HOST], first.desired)
    assert next_plan(replace(checked, running_config=text, running=runs(first.desired))).plan == Nothing()


def test_service_without_servers_gets_its_hosts_at_once() -> None:
    """There is no check to wait for, and a reload does the same."""
    of = blueprint(FIRST, SHOP)
    now = desired_of(of, (Backend("first", (WEB,)), Backend("shop", ())))
    assert next_plan(situation(of, blueprint(FIRST), desired=now)).plan == Runtime((ADDED, HOST), ())


def test_wait_server_comes_with_its_backend_and_changes_only_by_a_reload() -> None:
    waits = SHOP.model_copy(update={"wait_for_server_s": 1.0})
    plan = next_plan(situation(blueprint(FIRST, waits), blueprint(FIRST))).plan
    assert isinstance(plan, Runtime)
    line = (f"unix@{ProxySettings().runtime_socket}.w.h1", "backup", "set-proxy-v2-tlv-fmt(0xE0)", "shop")
    assert plan.actions[0] == AddBackend("shop", "roundrobin", line)
    for other in (SHOP, waits.model_copy(update={"protocol": "h2"})):
        assert isinstance(next_plan(situation(blueprint(FIRST, waits), blueprint(FIRST, other))).plan, Reload)


def test_service_is_removed_after_its_hosts_and_its_servers() -> None:
    first = situation(blueprint(FIRST), blueprint(FIRST, SHOP))
    plan = next_plan(first).plan
    gone = HostChange("shop", "shop", PATH, "del")
    assert plan == Runtime((gone,), ())
    unnamed = replace(first, running_config=first.running_config.after([gone], first.desired))
    plan = next_plan(unnamed).plan
    assert isinstance(plan, Runtime)
    assert plan.actions == (SetWeight("shop", "web", 0),)
    empty = replace(unnamed, running=runs(first.desired))
    assert next_plan(empty).plan == Runtime((RemoveBackend("shop"),), ())
    text = empty.running_config.after([RemoveBackend("shop")], first.desired)
    assert next_plan(replace(empty, running_config=text)).plan == Nothing()


def test_backend_that_is_in_no_known_text_is_removed() -> None:
    """A daemon that ended while it removed the service has left this backend."""
    now = blueprint(FIRST)
    found = situation(now, now, running=runs(desired(blueprint(FIRST, SHOP))))
    plan = next_plan(found).plan
    assert isinstance(plan, Runtime)
    assert plan.actions == (SetWeight("shop", "web", 0),)


@pytest.mark.parametrize(
    ("changes", "reasons"),
    [
        ({"version": "3.2.1"}, ["service shop is new"]),
        ({"by_reload": True}, ["service shop is new"]),
        (
            {"context": PlanningContext(refused={ADDED: "already used"})},
            ["service shop: HAProxy refused: already used"],
        ),
    ],
)
def test_new_service_needs_a_reload_where_haproxy_cannot_add_it(changes: dict[str, object], reasons: list[str]) -> None:
    plan = next_plan(situation(blueprint(FIRST, SHOP), blueprint(FIRST), **changes)).plan  # type: ignore[arg-type]
    assert details(plan)[:1] == reasons


def test_removed_service_needs_a_reload_where_haproxy_cannot_remove_it() -> None:
    """The servers and the host names of the service stay until the reload."""
    plan = next_plan(situation(blueprint(FIRST), blueprint(FIRST, SHOP), "2.6.12", on_trial=False)).plan
    assert details(plan) == ["service shop is removed"]


def test_new_service_needs_a_reload_where_the_settings_allow_only_reloads() -> None:
    now = blueprint(FIRST, SHOP, apply="reload")
    plan = next_plan(situation(now, blueprint(FIRST, apply="reload"))).plan
    assert details(plan)[0] == "service shop is new"


def test_new_service_with_options_that_no_other_service_has_needs_a_reload() -> None:
    """HAProxy adds no `defaults` section at run time. Existing sections stay when their last service is removed."""
    first = situation(blueprint(FIRST, OTHER), blueprint(FIRST))
    assert details(next_plan(first).plan)[0] == "service shop is new, with options that no other service has"
    text = config_of(first.desired, 1).after([RemoveBackend("shop")], desired(blueprint(FIRST)))
    plan = next_plan(replace(first, running_config=text)).plan
    assert isinstance(plan, Runtime)
    assert plan.actions[0] == AddBackend("shop", "random")


def test_changed_options_of_a_service_need_a_reload() -> None:
    planned = next_plan(situation(blueprint(FIRST, OTHER), blueprint(FIRST, SHOP)))
    assert details(planned.plan) == ["service shop: other options of its backend"]
    assert "backend shop from random" in [line.line for line in planned.lines if line.is_added]


def test_no_backend_is_added_or_removed_while_the_running_text_is_unknown() -> None:
    now = blueprint(FIRST)
    assert next_plan(situation(now, now, running_config=RunningConfig(1))).plan == Nothing()


def test_reload_for_another_reason_brings_a_new_service_with_its_hosts() -> None:
    """Neither the backend, its servers nor a thousand host names are added one by one before the reload."""
    random = FIRST.model_copy(update={"balance": "random"})
    plan = next_plan(situation(blueprint(random, SHOP), blueprint(FIRST), on_trial=False)).plan
    assert details(plan)[0] == "service first: other options of its backend"
    servers = desired_of(blueprint(FIRST, SHOP), (Backend("first", (WEB,)), Backend("shop", many(1000))))
    plan = next_plan(situation(blueprint(FIRST, SHOP), blueprint(FIRST), desired=servers, on_trial=False)).plan
    assert details(plan) == ["shop: 1000 servers to add, a reload is faster"]
