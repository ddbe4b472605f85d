"""Says from the steps so far whom clients must, may and must never reach, and which requests may fail. Pure.

Each exception to a law is a comment that begins with "Exception".
"""

from copy import deepcopy
from dataclasses import dataclass, field
from enum import Enum

from tests.histories.steps import MACHINES

DRAIN_S = 4.0
"""`proxy.drain_timeout_s`."""

Reach = Enum("Reach", "MUST MAY NEVER")

Presence = Enum("Presence", "ALIVE HELD GONE UNSURE")
"""Of a server. Gone means left, forgotten, or past its hold."""


@dataclass
class Machine:
    gossip: str = "alive"
    is_dead: bool = False
    is_expected: bool = False
    """It has failed, or an operator has enabled it since it left."""
    has_tag: bool = False
    agent_says_maint: bool = False
    presence: dict = field(default_factory=dict)
    """By service."""
    manual: dict = field(default_factory=dict)
    """The manual state, by service."""


class World:
    """What an operator knows who has made the steps."""

    def __init__(self, sections):
        self.sections = {each.name: each for each in sections}
        self.services = [each.name for each in sections if not each.loops_over]
        self.machines = {name: Machine(presence=dict.fromkeys(self.services, Presence.ALIVE)) for name in MACHINES}

    # --- the steps ---------------------------------------------------------------------------------------------------

    def after(self, step, unknown=()):
        """Return the world after a step. `unknown` are the servers for which `enable server` has failed."""
        world = deepcopy(self)
        if step.kind == "quiet":
            world.end_holds()
        for name in step.machines:
            world.change(step.kind, name, unknown)
        return world

    def told_by_socket(self):
        """Return the services to which an operator sends `drain` or `disable`: a tracking one follows by itself."""
        return [name for name in self.services if not self.sections[name].tracks]

    def change(self, kind, name, unknown):  # noqa: C901  a case for each step
        machine = self.machines[name]
        match kind:
            case "drain" | "disable":
                machine.manual = dict.fromkeys(self.told_by_socket(), "drain" if kind == "drain" else "maint")
            case "maint-local":
                machine.manual = dict.fromkeys(self.services, "maint")
            case "tag":
                machine.has_tag = True
            case "agent":
                machine.agent_says_maint = True
            case "leave":
                self._move(machine, "left", Presence.GONE)
            case "crash" | "lose":
                self._move(machine, "failed", Presence.HELD)
                machine.is_dead = kind == "crash"
            case "return":
                self._move(machine, "alive", Presence.ALIVE)
                machine.is_dead = False
            case "enable":
                self._enable(machine, [each for each in machine.manual if (each, name) not in unknown])
            case "ready-local":
                self._make_ready(machine)
            case "forget":
                self._move(machine, machine.gossip, Presence.GONE)
                machine.manual = {}
            case "put-back":
                machine.manual, machine.has_tag, machine.agent_says_maint = {}, False, False

    def _move(self, machine, gossip, presence):
        machine.gossip = gossip
        machine.is_expected = presence is Presence.HELD
        machine.presence = dict.fromkeys(self.services, presence)

    def _enable(self, machine, services):
        for service in services:
            del machine.manual[service]
            machine.is_expected = True
            is_certain = machine.presence[service] is Presence.HELD or self.keeps_away_line(service)
            machine.presence[service] = Presence.HELD if is_certain else Presence.UNSURE

    def _make_ready(self, machine):
        # Exception to law 3: `ready --local` revives no machine that has left.
        if machine.gossip == "failed":
            self._enable(machine, list(machine.manual))
        machine.manual = {}

    def keeps_away_line(self, service):
        """Exception to law 3: `enable server` may fail where an away line is not inert."""
        section = self.sections[service]
        return not (section.ignores_maintenance or section.is_in_further_loop)

    def end_holds(self):
        """Let the longest hold pass. By law 4, a lost machine serves until then, and under the guard for ever."""
        failed = [name for name, machine in self.machines.items() if machine.gossip == "failed"]
        guard_may_be_on = len(failed) >= 2 and self.guard_may_protect()
        for service in self.services:
            held = [name for name in failed if self.machines[name].presence[service] is Presence.HELD]
            protected = [name for name in held if self._is_healthy_and_in(self.sections[service], name)]
            for name, machine in self.machines.items():
                if machine.presence[service] not in (Presence.HELD, Presence.UNSURE):
                    continue
                if len(held) >= 2 and name in protected:
                    continue
                is_dead_and_in = machine.is_dead and not self._out_state(self.sections[service], name)
                # Exception to law 6: it needs an alive member that serves.
                is_over = self.has_alive_server() and (is_dead_and_in or not guard_may_be_on)
                machine.presence[service] = Presence.GONE if is_over or len(failed) < 2 else Presence.UNSURE

    def guard_may_protect(self):
        """Return whether a failed machine may still serve."""
        return any(
            machine.gossip == "failed" and self.new_clients(self.sections[service], name) is not Reach.NEVER
            for name, machine in self.machines.items()
            for service in self.services
        )

    def has_alive_server(self):
        return any(
            machine.gossip == "alive" and self._is_healthy_and_in(self.sections[self.services[0]], name)
            for name, machine in self.machines.items()
        )

    # --- whom clients reach ------------------------------------------------------------------------------------------

    def new_clients(self, section, name):
        machine = self.machines[name]
        state = self._out_state(section, name)
        if machine.is_dead:
            return Reach.NEVER
        if self._serves(section, name):
            return Reach.MUST
        if self.is_gone(section, name):
            return Reach.NEVER
        # Exception to law 3: no state reaches a further loop.
        if section.loops_over:
            return Reach.MAY
        # Exception to law 3: a tag does not drain the last server.
        if state == "tag" and not self.serving(section):
            return Reach.MAY
        return Reach.NEVER if state else Reach.MAY

    def sticky_clients(self, section, name):
        """Return whether the clients that a machine has had may still reach it."""
        if self.new_clients(section, name) is not Reach.NEVER:
            return True
        if self.is_gone(section, name):
            return False
        # Exception to law 3: `option persist` ignores maintenance.
        return self._out_state(section, name) != "maint" or section.ignores_maintenance

    def serving(self, section):
        """Return the machines that new clients must reach."""
        return {name for name in MACHINES if self._serves(section, name)}

    def is_gone(self, section, name):
        """Return whether a machine must get nothing, and keep no session after the deadline."""
        return self.presence(section, name) is Presence.GONE and not self._may_be_last_resort(section, name)

    def presence(self, section, name):
        found = self.machines[name].presence
        own = found[section.loops_over or section.name]
        if section.tracks and own is not Presence.GONE and found[section.tracks] is not own:
            return Presence.UNSURE
        return own

    def _serves(self, section, name):
        is_there = self.presence(section, name) in (Presence.ALIVE, Presence.HELD)
        return is_there and self._is_healthy_and_in(section, name)

    def _is_healthy_and_in(self, section, name):
        return not (self.machines[name].is_dead or self._out_state(section, name))

    def _out_state(self, section, name):
        """Return `maint`, `drain` or `tag` for a machine that was taken out of a section, and otherwise ""."""
        machine = self.machines[name]
        states = {machine.manual.get(each) for each in (section.name, section.tracks, section.loops_over)}
        if machine.agent_says_maint or "maint" in states:
            return "maint"
        return "drain" if "drain" in states else "tag" if machine.has_tag else ""

    def _may_be_last_resort(self, section, name):
        """Exception to law 2: `min_servers` keeps a server while no other is healthy, unless all have left."""
        if self.serving(section):
            return False
        is_wanted = any(each.gossip == "alive" or each.is_expected for each in self.machines.values())
        has_manual_state = (section.loops_over or section.name) in self.machines[name].manual
        return is_wanted and not has_manual_state

    # --- what may fail -----------------------------------------------------------------------------------------------

    def may_fail(self, section, home):
        """Return whether requests may fail for as long as nothing changes. `home` is a sticky client's machine."""
        if not self.serving(section):
            return True
        dead = {name for name, machine in self.machines.items() if machine.is_dead and not self.is_gone(section, name)}
        # Exceptions to law 5: with `option persist`, or without a check under the guard, a share lasts for the hold.
        if section.ignores_maintenance and home in dead:
            return True
        return not section.has_check and bool(dead) and not self.has_alive_server()

    def is_cut_at_deadline(self, section, home):
        """Exception to law 2: sticky clients stay until the deadline with TCP, `option persist` or a tracked server."""
        stays = section.mode == "tcp" or section.ignores_maintenance or section.is_tracked
        return stays and bool(home) and self.presence(section, home) in (Presence.GONE, Presence.UNSURE)

    # --- the status --------------------------------------------------------------------------------------------------

    def manual_states(self):
        return {
            (service, name, state)
            for name, machine in self.machines.items()
            for service, state in machine.manual.items()
        }


@dataclass(frozen=True)
class Change:
    """A step, from its beginning until the balancer has followed it. Meanwhile, what either world allows is lawful."""

    step: object
    before: World
    after: World
    began_at: float

    def is_graceful(self):
        """False for a crash, and for enabling a dead machine, which HAProxy takes for up until its check fails."""
        has_dead = any(self.after.machines[name].is_dead for name in self.step.machines)
        return not (has_dead and self.step.kind in ("crash", "enable", "ready-local"))


def fault_of(request, world):
    """Return which law a request breaks in a world that the balancer has followed; "" if none."""
    section = request.section
    if not request.reached:
        is_dead = any(machine.is_dead for machine in world.machines.values())
        return "" if world.may_fail(section, request.home) else f"law {5 if is_dead else 1}: a request fails"
    name = request.reached
    if name == request.home:
        is_lawful = world.sticky_clients(section, name)
    else:
        is_lawful = world.new_clients(section, name) is not Reach.NEVER
    if is_lawful:
        return ""
    clients = "sticky" if name == request.home else "new"
    return f"law {2 if world.is_gone(section, name) else 3}: {name} gets {clients} clients"


def fault_during(request, change):
    """Return which law a request breaks while the balancer follows a step; "" if none."""
    section, before, after = request.section, change.before, change.after
    was_running = request.began_at < change.began_at
    if (
        not request.reached
        and was_running
        and change.step.kind == "leave"
        and not before.may_fail(section, request.home)
    ):
        return "law 1: a running or queued request is cut"
    if not fault_of(request, before) or not fault_of(request, after):
        return ""
    if request.reached:
        is_excepted = _is_undone_by_reload(request, change) or _precedes_agent(request, change)
        return "" if is_excepted else fault_of(request, after)
    is_late = request.ended_at >= change.began_at + DRAIN_S
    if not change.is_graceful() or (is_late and after.is_cut_at_deadline(section, request.home)):
        return ""
    return "law 1: a graceful step fails a request"


def _is_undone_by_reload(request, change):
    """Exception to law 3: a reload undoes a drain by `track` for a moment."""
    manual = change.after.machines[request.reached].manual
    return manual.get(request.section.tracks) == "drain"


def _precedes_agent(request, change):
    """Exception to law 3: HAProxy lets a new server serve until its agent check has first answered."""
    name = request.reached
    was_removed = change.before.presence(request.section, name) in (Presence.GONE, Presence.UNSURE)
    return change.step.kind == "return" and was_removed and change.after.machines[name].agent_says_maint


def fault_of_cut(session, change):
    """Return which law the end of an open session breaks; "" if none."""
    section, name = session.section, session.reached
    if change.after.machines[name].is_dead:
        return ""
    may_be_gone = change.after.presence(section, name) in (Presence.GONE, Presence.UNSURE)
    if may_be_gone and session.ended_at >= change.began_at + DRAIN_S:
        return ""
    return f"law 1: a session of {name} is cut {'before the deadline' if may_be_gone else 'without a cause'}"


def faults_of_status(status, world, *, is_quiet):
    """Yield what is untrue in the status. After quiet that includes the servers and the guard."""
    rows = [(service["name"], row) for service in status["services"] for row in service["servers"]]
    shown = {(service, row["name"], row["manual_state"]) for service, row in rows if row["manual_state"]}
    noted = {(row["service"], row["server"], row["state"]) for row in status["manual_notes"]}
    if wrong := (shown | noted) ^ world.manual_states():
        yield f"law 3: the status is wrong about the manual states {sorted(wrong)}"
    if not is_quiet or not world.has_alive_server():
        return
    listed = {(service, row["name"]) for service, row in rows}
    for service in world.services:
        section = world.sections[service]
        for name in MACHINES:
            if world.is_gone(section, name) and (service, name) in listed:
                yield f"law 6: {service} still has {name}"
            if name in world.serving(section) and (service, name) not in listed:
                yield f"law 6: the status lacks {service}/{name}"
    if status["guard"] and not world.guard_may_protect():
        yield "law 6: the guard is on, and protects no serving machine"
