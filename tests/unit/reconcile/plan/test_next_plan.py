"""The plan as the daemon and `rosterd plan` make it: servers and texts compared, with real templates rendered."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from ipaddress import IPv4Address
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.config.revision import ConfigRevision
from rosterd.model import (
    AddServer,
    AdminState,
    Backend,
    Desired,
    HostChange,
    LineChange,
    Nothing,
    Plan,
    ReasonKind,
    Reload,
    RemoveServer,
    Running,
    RunningServer,
    Runtime,
    Server,
    SetWeight,
)
from rosterd.model.plan import REPLACEMENT
from rosterd.reconcile.plan.diff import PlanningContext, state_in_haproxy
from rosterd.reconcile.plan.planner import PlannerInput, differences_left, is_trial_by_reload, next_plan
from rosterd.reconcile.plan.running_config import RunningConfig, config_of, find_config, template_servers_of
from rosterd.settings import ProxySettings, ReloadSettings, ServiceSettings, Settings
from tests.support.rendering import blueprint_of, compile_template, desired_of

HEAD = "global\n    description rosterd:{{ structure }}\n{% for service in services %}\nbackend {{ service.name }}\n"
LINE = (
    "    server {{ server.name }} {{ server.address }}:{{ server.port }} id {{ server.id }} weight {{ server.weight }}"
)
FOOT = "{% endfor %}\n"


def template_of(*, before: str = "", option: str = "", after: str = "") -> str:
    """Return a template with these lines before the servers and after them, and this option of each server."""
    servers = f"{{% for server in service.servers %}}\n{LINE}{option}{{{{ '' }}}}\n{{% endfor %}}\n"
    return HEAD + before + servers + after + FOOT


PLAIN = template_of(option=" check")
ONE_WRITER = template_of(option=" check{{ '' if loop.first else ' backup' }}")
MAXCONN = template_of(option=" maxconn {{ 10 * server.weight }}")
ACL = template_of(before="    acl inside src{% for server in service.servers %} {{ server.address }}{% endfor +%}\n")
USE = "    use-server {{ one.name }} if { hdr(x) {{ one.name }} }\n"
USE_SERVER = template_of(before=f"{{% for one in service.servers %}}\n{USE}{{% endfor %}}\n")
SORRY = template_of(option=" check", after="    server sorry 10.9.9.9:80 backup\n")
SORRY_ALONE = template_of(
    option=" check", after="{% if not service.servers %}\n    server sorry 10.9.9.9:80\n{% endif %}\n"
)
TEMPLATES = (PLAIN, ONE_WRITER, MAXCONN, ACL, USE_SERVER, SORRY, SORRY_ALONE)


def blueprint(source: str, *, apply: str = "runtime", on_text: str = "reload") -> ConfigRevision:
    """Return the blueprint of a template."""
    proxy, patience = (
        ProxySettings.model_validate({"apply_mode": apply}),
        ReloadSettings.model_validate({"on_text": on_text}),
    )
    return blueprint_of(Settings(proxy=proxy, reload=patience), compile_template(source, "t.j2"))


def server(number: int, weight: int = 100) -> Server:
    """Return a member's server."""
    return Server(f"web-{number}", number, IPv4Address(f"10.0.0.{number}"), 80, weight, AdminState.READY)


def desired(of: ConfigRevision, *servers: Server) -> Desired:
    """Return the desired state with these servers."""
    return desired_of(of, (Backend("nodes", servers),))


def runs(made_from: Desired, *, without: Iterable[str] = ()) -> Running:
    """Return what an HAProxy runs that was started with this text, with all checks passed."""
    servers = {
        each.name: RunningServer(
            each.name, each.id, each.address, each.port, each.weight, state_in_haproxy(each), up=True, checked=True
        )
        for backend in made_from.backends
        for each in backend.servers
        if each.name not in without
    }
    contents = made_from.contents
    assert contents is not None
    for _, name in contents.template_servers:
        address = IPv4Address("10.9.9.9")
        servers[name] = RunningServer(name, 1, address, 80, 1, AdminState.READY, up=True, checked=True)
    return Running("2.6.12", 1, made_from.structure, {"nodes": servers}, {})


def situation(of: ConfigRevision, now: Desired, was: Desired, **changes: object) -> PlannerInput:
    """Return the situation of an HAProxy that was started with one text and should run another."""
    made = PlannerInput(
        desired=now,
        settings=of.settings,
        running=runs(was),
        running_config=config_of(was, 1),
        context=PlanningContext(),
    )
    return replace(made, **changes)  # type: ignore[arg-type]


def details(plan: Plan | None) -> str:
    """Return the reasons to reload."""
    assert isinstance(plan, Reload)
    return "; ".join(reason.detail for reason in plan.reasons)


# --- text that depends on the servers ---------------------------------------------------------------------------


def test_join_that_changes_no_other_line_needs_no_reload() -> None:
    """The server is added with the options of its line."""
    of = blueprint(PLAIN)
    planned = next_plan(situation(of, desired(of, server(1), server(2)), desired(of, server(1))))
    assert isinstance(planned.plan, Runtime)
    assert (planned.lines, planned.left) == ((), ())


def test_first_member_joins_a_service_of_which_haproxy_shows_no_server() -> None:
    of = blueprint(PLAIN)
    plan = next_plan(
        situation(of, desired(of, server(1)), desired(of), running=replace(runs(desired(of)), backends={}))
    )
    assert isinstance(plan.plan, Runtime)
    assert [action.name for action in plan.plan.actions] == ["web-1"]


def test_reload_brings_a_new_server_that_makes_an_existing_one_a_backup() -> None:
    """In this template, all servers but the first are backups. Added at run time, it would be a second writer."""
    of = blueprint(ONE_WRITER)
    planned = next_plan(situation(of, desired(of, server(1), server(2)), desired(of, server(2))))
    assert isinstance(planned.plan, Reload)
    assert planned.plan.actions == ()
    assert "nodes/web-2: options 'check' to 'check backup'" in details(planned.plan)


def test_new_server_is_added_although_another_line_differs_where_text_is_only_warned_of() -> None:
    """No reload follows for the text then, so the service would never get its server."""
    of = blueprint(ONE_WRITER, on_text="warn")
    planned = next_plan(situation(of, desired(of, server(1), server(2)), desired(of, server(2))))
    assert isinstance(planned.plan, Runtime)
    assert [action.name for action in planned.plan.actions if isinstance(action, AddServer)] == ["web-1"]
    assert "nodes/web-2: options 'check' to 'check backup'" in planned.left[0].detail


def test_new_backup_server_is_added_at_run_time() -> None:
    """It changes no line of an existing server."""
    of = blueprint(ONE_WRITER)
    plan = next_plan(situation(of, desired(of, server(1), server(2)), desired(of, server(1)))).plan
    assert isinstance(plan, Runtime)
    (added,) = plan.actions
    assert isinstance(added, AddServer)
    assert "backup" in added.options


def test_reload_makes_a_backup_the_writer_when_the_writer_leaves() -> None:
    """The old writer is drained at run time."""
    of = blueprint(ONE_WRITER)
    planned = next_plan(situation(of, desired(of, server(2)), desired(of, server(1), server(2))))
    assert "nodes/web-2: options 'check backup' to 'check'" in details(planned.plan)


def test_option_that_is_computed_from_the_weight_needs_a_reload() -> None:
    """The weight itself is changed at run time."""
    of = blueprint(MAXCONN)
    planned = next_plan(situation(of, desired(of, server(1, 50)), desired(of, server(1, 100))))
    assert isinstance(planned.plan, Reload)
    assert [type(action).__name__ for action in planned.plan.actions] == ["SetWeight"]
    assert "maxconn 1000' to 'maxconn 500" in details(planned.plan)


def test_reload_names_changed_options_and_servers_where_only_reloads_are_used() -> None:
    of = blueprint(MAXCONN, apply="reload")
    planned = next_plan(situation(of, desired(of, server(1, 50)), desired(of, server(1, 100))))
    assert details(planned.plan) == (
        "nodes/web-1: options 'maxconn 1000' to 'maxconn 500'; nodes/web-1: weight 100 to 50"
    )


def test_own_servers_of_the_template_are_found_in_the_desired_text() -> None:
    """They are found without a blueprint."""
    now = desired(blueprint(SORRY), server(1))
    assert template_servers_of(now, runs(now)) == {"nodes": {"sorry": None}}


@pytest.mark.parametrize("source", [ACL, USE_SERVER], ids=["acl", "use-server"])
def test_line_that_names_members_is_a_reason_to_reload(source: str) -> None:
    """The reason has its section, also in a daemon that has just started."""
    of = blueprint(source)
    was, now = desired(of, server(1)), desired(of, server(1), server(2))
    started = find_config([was.text], runs(was), template_servers_of(now, runs(was), of))
    for known in (config_of(was, 1), started):
        planned = next_plan(situation(of, now, was, running_config=known))
        assert isinstance(planned.plan, Reload)
        assert {reason.kind for reason in planned.plan.reasons} == {ReasonKind.TEXT}
        assert all(line.section == "backend nodes" for line in planned.plan.lines)
        assert any("web-2" in line.line or "10.0.0.2" in line.line for line in planned.plan.lines)
        assert any(isinstance(action, AddServer) for action in planned.plan.actions)


def test_servers_of_other_sections_are_no_difference_after_a_restart_of_the_daemon() -> None:
    """HAProxy shows them beside those of the services. Only the line that the edit adds is named."""
    mail = "listen mail\n    server mx1 10.8.8.8:25\n"
    before, after = (blueprint(PLAIN + mail + line) for line in ("", "    balance source\n"))
    was, now = desired(before, server(1)), desired(after, server(1))
    running = runs(was)
    running = replace(running, backends={**running.backends, "mail": {"mx1": runs(was).backends["nodes"]["web-1"]}})
    known = find_config([was.text], running, template_servers_of(now, running, after))
    planned = next_plan(situation(after, now, was, running_config=known, running=running))
    assert planned.lines == (LineChange(True, "listen mail", "balance source"),)


def test_changed_text_is_found_by_its_digest_while_the_running_text_is_unknown() -> None:
    """HAProxy shows the digest in the description of its process."""
    of = blueprint(ACL)
    planned = next_plan(situation(of, desired(of, server(1)), desired(of, server(2)), running_config=RunningConfig(1)))
    assert "the text that HAProxy runs is not known" in details(planned.plan)


def test_unknown_options_of_a_server_need_a_reload_only_where_options_differ() -> None:
    """A daemon that was killed after it had added a server does not know the options of that server."""
    for source, is_nothing in ((PLAIN, True), (ONE_WRITER, False)):
        of = blueprint(source)
        both = desired(of, server(1), server(2))
        known = RunningConfig(1, both.contents, both.text, {("nodes", "web-1"): ("check",)})
        plan = next_plan(situation(of, both, both, running_config=known)).plan
        assert isinstance(plan, Nothing) is is_nothing


def test_changed_line_needs_no_reload_where_text_is_only_warned_of() -> None:
    """Servers are changed at run time, and an edit of the template still needs a reload."""
    of = blueprint(ACL, on_text="warn")
    was, now = desired(of, server(1)), desired(of, server(1), server(2))
    planned = next_plan(situation(of, now, was))
    assert isinstance(planned.plan, Runtime)
    assert [reason.kind for reason in planned.left] == [ReasonKind.TEXT]
    assert len(planned.lines) == 2
    other = blueprint(USE_SERVER, on_text="warn")
    assert isinstance(next_plan(situation(other, desired(other, server(1)), was)).plan, Reload)


# --- edits ------------------------------------------------------------------------------------------------------


def test_plan_for_an_edit_has_each_changed_line_with_its_section() -> None:
    """Servers with the same options share one line."""
    old, new = (
        blueprint(PLAIN),
        blueprint(PLAIN.replace("id {{", "inter 1s id {{").replace("global\n", "global\n    maxconn 9\n")),
    )
    was, now = desired(old, server(1), server(2)), desired(new, server(1), server(2))
    planned = next_plan(situation(new, now, was, on_trial=True))
    assert planned.plan == Reload(planned.plan.reasons, lines=planned.lines)  # type: ignore[union-attr]
    assert details(planned.plan) == "template or settings: 2 lines added, 1 line removed"
    assert planned.lines == (
        LineChange(True, "global", "maxconn 9"),
        LineChange(False, "servers of nodes", "server web-1, web-2 … check"),
        LineChange(True, "servers of nodes", "server web-1, web-2 … inter 1s check"),
    )


def test_edit_that_changes_no_current_line_needs_a_reload() -> None:
    """The edit applies to servers that join later."""
    old, new = blueprint(PLAIN), blueprint(PLAIN.replace(" check", " check inter 1s"))
    planned = next_plan(situation(new, desired(new), desired(old), on_trial=True))
    assert details(planned.plan).endswith("no line that is there now differs")


# --- own servers of the template --------------------------------------------------------------------------------


@pytest.mark.parametrize("apply", ["runtime", "reload"])
def test_own_servers_of_the_template_are_not_removed(apply: str) -> None:
    """Members that join or leave do not change them."""
    of = blueprint(SORRY, apply=apply)
    was = desired(of, server(1))
    assert next_plan(situation(of, was, was)).plan == Nothing()
    plan = next_plan(situation(of, desired(of), was)).plan
    assert isinstance(plan, Runtime if apply == "runtime" else Reload)
    assert {action.name for action in plan.actions} <= {"web-1"}


def test_stand_in_server_is_removed_by_a_reload_when_the_first_member_joins() -> None:
    """The text has no line for it any more."""
    of = blueprint(SORRY_ALONE)
    plan = next_plan(situation(of, desired(of, server(1)), desired(of))).plan
    assert isinstance(plan, Reload)
    assert [(line.is_added, line.line) for line in plan.lines] == [(False, "server sorry 10.9.9.9:80")]


def test_last_member_serves_until_a_reload_has_added_its_stand_in() -> None:
    """Otherwise the service would have no server for a moment."""
    of = blueprint(SORRY_ALONE)
    plan = next_plan(situation(of, desired(of), desired(of, server(1)))).plan
    assert isinstance(plan, Reload)
    assert (plan.actions, [(wait.name, wait.what) for wait in plan.waits]) == ((), [("web-1", REPLACEMENT)])


def test_last_member_leaves_at_once_where_the_stand_in_runs_already() -> None:
    """Another line of the text differs, and the reload for it adds no server."""
    old, new = blueprint(SORRY), blueprint(SORRY.replace("global\n", "global\n    maxconn 9\n"))
    plan = next_plan(situation(new, desired(new), desired(old, server(1)))).plan
    assert isinstance(plan, Reload)
    assert plan.actions == (SetWeight("nodes", "web-1", 0),)


def test_candidate_is_tried_by_a_reload_where_its_text_differs() -> None:
    """No action precedes the reload. A candidate with the same text needs no reload."""
    old, new = blueprint(PLAIN), blueprint(SORRY)
    edited = situation(new, desired(new, server(1)), desired(old, server(1)), on_trial=True)
    same = situation(old, desired(old, server(2)), desired(old, server(1)), on_trial=True)
    assert is_trial_by_reload(edited)
    assert not any(map(is_trial_by_reload, (same, replace(edited, on_trial=False), replace(edited, running=None))))


def test_first_own_server_of_the_template_is_added_by_a_reload() -> None:
    """HAProxy shows no backend that has no server."""
    old, new = blueprint(PLAIN), blueprint(SORRY_ALONE)
    plan = next_plan(situation(new, desired(new), desired(old), running=replace(runs(desired(old)), backends={}))).plan
    assert isinstance(plan, Reload)
    assert (plan.actions, plan.waits) == ((), ())


def test_desired_state_without_a_parsed_text_is_compared_by_its_digest_and_servers() -> None:
    """No changed line and no own server of the template is known then."""
    of = blueprint(SORRY)
    was = desired(of, server(1))
    bare = replace(was, contents=None)
    assert config_of(bare, 1) == RunningConfig(1, None, was.text, {})
    assert config_of(was, 1).after([AddServer("nodes", server(1), ())], bare).options == {}
    running = replace(runs(desired(blueprint(PLAIN), server(1))), structure="other")
    assert template_servers_of(bare, running) == {"nodes": {}}
    planned = next_plan(situation(of, bare, was, running=running))
    assert (details(planned.plan), planned.lines) == (f"template or settings: other to {was.structure}", ())
    assert next_plan(situation(of, bare, was, running=replace(running, structure=was.structure))).plan == Nothing()


def test_no_action_precedes_the_reload_of_a_candidate_for_the_id_of_a_server() -> None:
    """The text is the same, and no command changes the id of a server."""
    of = blueprint(PLAIN)
    was, now = desired(of, server(1)), desired(of, server(1), server(2))
    other_id = replace(runs(was).backends["nodes"]["web-1"], id=9)
    running = replace(runs(was), backends={"nodes": {"web-1": other_id}})
    for on_trial, actions in ((True, 0), (False, 1)):
        plan = next_plan(situation(of, now, was, running=running, on_trial=on_trial)).plan
        assert isinstance(plan, Reload)
        assert (details(plan), len(plan.actions)) == ("nodes/web-1: id 9 to 1", actions)


def test_configuration_of_another_program_is_replaced_although_text_is_only_warned_of() -> None:
    of = blueprint(PLAIN, on_text="warn")
    now = desired(of, server(1))
    planned = next_plan(situation(of, now, now, running=replace(runs(now), structure="")))
    assert details(planned.plan).startswith("template or settings: unknown to ")


# --- differences that remain after a reload ---------------------------------------------------------------------


def test_server_without_a_line_in_the_text_is_no_reason_to_reload() -> None:
    """The difference is reported in `left`."""
    of = blueprint(PLAIN.replace("service.servers %}", "service.servers if server.name != 'web-2' %}"))
    was = desired(of, server(1), server(2))
    planned = next_plan(situation(of, was, was, running=runs(was, without=["web-2"])))
    assert planned.plan == Nothing()
    assert [reason.detail for reason in planned.left] == ["nodes/web-2: the text has no server line for it"]


def test_difference_that_remains_after_a_reload_is_no_reason_for_another_one() -> None:
    """The difference is reported in `left` as long as the text is the same."""
    of = blueprint(PLAIN.replace(" id {{ server.id }}", ""))
    was = desired(of, server(7))
    running = Running(
        "2.6.12", 1, was.structure, {"nodes": {"web-7": replace(runs(was).backends["nodes"]["web-7"], id=1)}}, {}
    )
    first = next_plan(situation(of, was, was, running=running)).plan
    assert isinstance(first, Reload)
    again = next_plan(situation(of, was, was, running=running, left=frozenset(first.reasons)))
    assert again.plan == Nothing()
    assert again.ineffective == again.left == first.reasons
    lighter = next_plan(situation(of, desired(of, server(7, 50)), was, running=running, left=frozenset(first.reasons)))
    assert lighter.plan == Runtime((SetWeight("nodes", "web-7", 50),), ())


# --- laws -------------------------------------------------------------------------------------------------------

SERVERS = st.lists(
    st.builds(server, st.integers(1, 6), st.sampled_from([10, 100])), max_size=5, unique_by=lambda each: each.id
)


def in_order(servers: Iterable[Server]) -> tuple[Server, ...]:
    """Return the servers in the order of the policy."""
    return tuple(sorted(servers, key=lambda each: each.name))


@given(st.sampled_from(TEMPLATES), st.sampled_from(["runtime", "reload"]), st.sampled_from(["reload", "warn"]), SERVERS)
def test_haproxy_that_was_started_with_the_desired_text_needs_no_plan(
    source: str, apply: str, on_text: str, servers: list[Server]
) -> None:
    """This holds for each template, after a reload and after a restart of the daemon."""
    of = blueprint(source, apply=apply, on_text=on_text)
    now = desired(of, *in_order(servers))
    known = find_config([None, now.text], runs(now), template_servers_of(now, runs(now), of))
    for text in (config_of(now, 1), known):
        planned = next_plan(situation(of, now, now, running_config=text))
        assert (planned.plan, planned.left, planned.lines) == (Nothing(), (), ())


@given(st.sampled_from(TEMPLATES), SERVERS, SERVERS)
def test_changed_line_that_is_no_server_is_always_a_reason_to_reload(
    source: str, before: list[Server], after: list[Server]
) -> None:
    """All servers may have been added at run time, but only a reload changes other lines."""
    of = blueprint(source)
    was, now = desired(of, *in_order(before)), desired(of, *in_order(after))
    assert was.contents is not None
    assert now.contents is not None
    both = was.contents.options.keys() & now.contents.options.keys()
    differs = was.contents.frame != now.contents.frame or any(
        was.contents.options[key] != now.contents.options[key] for key in both
    )
    running = replace(runs(now), structure=was.structure)
    known = replace(config_of(was, 1), options={**now.contents.options, **was.contents.options})
    planned = next_plan(situation(of, now, was, running=running, running_config=known))
    assert isinstance(planned.plan, Reload) is differs
    if differs:
        assert planned.lines


def test_equal_situations_have_equal_plans() -> None:
    for source in TEMPLATES:
        of = blueprint(source)
        here: Mapping[str, PlannerInput] = {
            each: situation(of, desired(of, server(1), server(2)), desired(of, server(2))) for each in ("one", "two")
        }
        assert next_plan(here["one"]) == next_plan(here["two"])


def test_manual_drain_is_no_difference_after_a_reload() -> None:
    """No file has a drain state: a new worker starts the server with weight 0, and gets the drain by a command."""
    of = blueprint(PLAIN)
    drained = replace(server(1), state=AdminState.DRAIN)
    assert drained.is_by_hand
    now = desired(of, drained, server(2))
    running = runs(desired(of, replace(server(1), weight=0), server(2)))
    assert differences_left(now, running) == ()
    (reason,) = differences_left(now, runs(desired(of, server(1), server(2))))
    assert "web-1" in reason.detail


def test_manual_drain_is_no_reason_to_reload_while_the_runtime_api_fails() -> None:
    """No file has a drain state, so one reload would follow another."""
    of = blueprint(PLAIN)
    now = desired(of, replace(server(1), state=AdminState.DRAIN), server(2))
    new_worker = desired(of, server(1, 0), server(2))
    assert next_plan(situation(of, now, new_worker, by_reload=True)).plan == Nothing()


def test_reload_names_its_reasons_while_the_runtime_api_fails() -> None:
    now = desired(blueprint(template_of(option=" check", before="    option httpchk\n")), server(1), server(2))
    plan = next_plan(situation(blueprint(PLAIN), now, desired(blueprint(PLAIN), server(1)), by_reload=True)).plan
    assert isinstance(plan, Reload)
    assert {reason.kind for reason in plan.reasons} >= {ReasonKind.STRUCTURE}


def test_running_text_has_the_options_of_servers_that_were_added_at_run_time() -> None:
    """A removed server has no options, and other servers keep theirs."""
    now = desired(blueprint(PLAIN), server(1), server(2))
    before = config_of(desired(blueprint(PLAIN), server(1)), 7)
    added = before.after([AddServer("nodes", server(2), ())], now)
    assert added.options == config_of(now, 7).options
    assert added.after([RemoveServer("nodes", "web-2")], now).options == before.options


class TestHostNames:
    """Host names of the settings, which are in a map if the template uses it."""

    MAPPED = PLAIN + "frontend f\n    use_backend %[req.hdr(host),map_str({{ proxy.hosts_file }})]\n"
    PATH = str(ProxySettings().hosts_file)
    ADDED, REMOVED = HostChange("nodes", "b", PATH, "add"), HostChange("nodes", "a", PATH, "del")

    def planned(self, source: str = MAPPED, **changes: object) -> Plan | None:
        """Return the plan after an edit that replaces the host a of the service by the host b."""
        proxy = ProxySettings.model_validate(changes.pop("proxy", {}))
        was, now = (
            blueprint_of(
                Settings(proxy=proxy, services=(ServiceSettings(name="nodes", hosts=(host,)),)),
                compile_template(source, "t.j2"),
            )
            for host in "ab"
        )
        return next_plan(situation(now, desired(now, server(1)), desired(was, server(1)), **changes)).plan

    def test_host_name_is_changed_at_run_time(self) -> None:
        """This also holds for a candidate, which the change proves."""
        assert self.planned() == self.planned(on_trial=True) == Runtime((self.ADDED, self.REMOVED), ())

    def test_changed_host_name_needs_no_plan_where_the_template_has_no_map(self) -> None:
        """The template may choose services in another way."""
        assert self.planned(PLAIN) == Nothing()

    @pytest.mark.parametrize(
        ("changes", "reason"),
        [
            ({"proxy": {"apply_mode": "reload"}}, "host names: 2 changed"),
            ({"by_reload": True}, "host names: 2 changed"),
            ({"running_config": RunningConfig(1)}, "host names: 1 changed"),
            ({"context": PlanningContext(refused={ADDED: "no such map"})}, "host b: HAProxy refused: no such map"),
        ],
    )
    def test_host_name_that_cannot_be_changed_at_run_time_needs_a_reload(
        self, changes: dict[str, Any], reason: str
    ) -> None:
        """The new worker reads the map from its file."""
        assert details(self.planned(**changes)) == reason

    def test_running_text_has_the_host_names_that_were_changed_at_run_time(self) -> None:
        """Otherwise the next plan would change them again."""
        of = blueprint(self.MAPPED)
        text = config_of(desired(of, server(1)), 1)
        added = text.after([self.ADDED], desired(of))
        assert added.contents is not None
        assert added.contents.hosts == {"b": "nodes"}
        gone = added.after([HostChange("nodes", "b", self.PATH, "del")], desired(of))
        assert gone.contents == text.contents


# --- the order of backups ---------------------------------------------------------------------------------------


def reversed_plan(source, weight=100, on_text="reload"):
    """Return what is planned for an HAProxy that has two servers in the opposite order."""
    of = blueprint(source, on_text=on_text)
    both = desired(of, server(1, weight), server(2))
    return next_plan(situation(of, both, both, running=replace(runs(both), order={"nodes": ("web-2", "web-1")})))


@pytest.mark.parametrize(
    ("before", "option", "weight", "reloads"),
    [
        ("", " backup", 100, True),
        ("", " backup", 0, False),
        ("", " cookie backup", 100, False),
        ("default-server backup\n", "", 100, True),
        ("default-server backup\n", " no-backup", 100, False),
        ("option allbackups\n", " backup", 100, False),
        ("option allbackups\nno option allbackups\n", " backup", 100, True),
    ],
)
def test_order_is_a_reason_to_reload_only_where_it_chooses_the_server(before, option, weight, reloads):
    assert isinstance(reversed_plan(template_of(before=before, option=option), weight).plan, Reload) is reloads


@pytest.mark.parametrize(
    ("order", "reloads"), [(("web-2", "web-1", "sorry"), False), (("web-2", "sorry", "web-1"), True)]
)
def test_order_among_members_waits_while_their_stick_rule_is_in_use(order, reloads):
    of = blueprint(template_of(option=" backup") + "    server sorry 192.0.2.9:80 backup\n")
    both = desired(of, server(1), server(2))
    running = runs(both)
    servers = {**running.backends["nodes"], "sorry": replace(running.backends["nodes"]["web-1"], name="sorry", id=9)}
    inputs = situation(of, both, both, running=replace(running, backends={"nodes": servers}, order={"nodes": order}))
    assert isinstance(next_plan(inputs).plan, Reload)
    assert isinstance(next_plan(replace(inputs, sticky_in_use=frozenset({"nodes"}))).plan, Reload) is reloads


def test_order_is_only_reported_where_text_causes_no_reload():
    planned = reversed_plan(template_of(option=" backup"), on_text="warn")
    assert not isinstance(planned.plan, Reload)
    assert "web-1 belongs before web-2" in planned.left[0].detail
