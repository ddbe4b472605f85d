"""Rules that must hold in every simulation."""

from collections.abc import Mapping

from rosterd.model import Nothing
from rosterd.policy import Category, decide
from rosterd.settings import PolicySettings
from tests.simulation.manner import OBSERVE_S
from tests.simulation.sharing import differing, parses, shares, weight_of
from tests.simulation.world import Balancer, Cluster, Node, World, by_server, possible_servers
from tests.support.haproxy_fake import Mood

QUIET_S = 2_000.0
"""The time after the last incident in which holds, damping and back-off end."""

NOTICED_S = OBSERVE_S + 30.0
"""The time after an incident in which each balancer has detected and repaired a fault of its HAProxy."""

GIVEN_UP_S = NOTICED_S + PolicySettings().max_hold_s
"""The time after which even the isolation guard has let a dead server go."""

REST_S = OBSERVE_S + QUIET_S
"""The duration of `settle`."""

MAX_STANDBY_SHARE = 0.01


class LawBroken(Exception):
    """A rule does not hold. The text names the rule and the balancer."""


def serving(balancer: Balancer) -> set[str]:
    """Return the servers that get requests."""
    return {name for name, weight in balancer.haproxy.weights().items() if weight > 0}


def check_silence(balancer: Balancer, before: set[str]) -> None:
    """Check that no server is removed because of a silent agent, unless its member had left earlier.

    `before` has the servers that the balancer wanted and that had passed a check. A server that never passed one has no
    traffic to keep, and is removed after its hold.
    """
    gone = (before & balancer.answered_names) - balancer.served_names - balancer.left - balancer.forgotten
    if gone and not balancer.has_agent:
        raise LawBroken(f"{balancer.name}: removed while its agent was silent: {sorted(gone)}")


def check_dead_servers(balancer: Balancer, cluster: Cluster) -> None:
    """Check that no server leads to the address of a machine that is long gone, while an alive member serves."""
    survivors = (serving(balancer) & _wanted(balancer.heard).keys()) - cluster.failures.keys()
    if not (balancer.has_agent and survivors):
        return
    failed = {name for name, node in by_server(balancer.heard).items() if node.status == "failed"}
    if dead := {name for name in failed & balancer.served_names if cluster.failures.get(name) == "L4CON"}:
        raise LawBroken(f"{balancer.name}: keeps the servers of machines that are gone: {sorted(dead)}")


def check_traffic(balancer: Balancer, cluster: Cluster) -> None:
    """Check that members that ask for requests and answer get them, except for damped and manually changed ones.

    Members that left, or that their tags exclude, must not get requests beside them, unless an operator has enabled
    them since. The daemon must not take its own state of a server for one set by an operator.
    """
    decision, by_hand = balancer.loop.parts.decisions.decision, balancer.loop.parts.manual.current
    manual = {name for _, name in by_hand}
    if invented := manual - balancer.touched:
        raise LawBroken(f"{balancer.name}: treats a state as set by an operator: {sorted(invented)}")
    _check_away(balancer, manual)
    damped = {each.name for each in decision.excluded[Category.DAMPED]} if decision else set[str]()
    asking = {name for name, weight in _wanted(balancer.heard).items() if weight}
    takes, answering = serving(balancer), asking - cluster.failures.keys() - manual - damped
    if out := answering - takes - _may_stand_by(balancer, cluster):
        raise LawBroken(f"{balancer.name}: members ask for requests and get none: {sorted(out)}")
    known = by_server(balancer.heard)
    gone = {name for name, node in known.items() if node.status == "left" or "state" in dict(node.tags)}
    gone |= {name for node in _members(balancer.heard).values() for name in _ports_given_up(node)} - damped
    gone -= {name for _, name in balancer.loop.parts.manual.enabled} & balancer.touched
    if answering and (strange := gone & takes):
        raise LawBroken(
            f"{balancer.name}: members that left, or that their tags take out, get requests: {sorted(strange)}"
        )


def _check_away(balancer: Balancer, manual: set[str]) -> None:
    """Check that a server which stays for its manual state has one, is in HAProxy, and gets no request."""
    away = {name for _, name in balancer.loop.report().away}
    if wrong := away - (manual & balancer.haproxy.addresses().keys()) | away & serving(balancer):
        raise LawBroken(f"{balancer.name}: these away servers are not in HAProxy with a manual state: {sorted(wrong)}")
    if both := away & balancer.served_names:
        raise LawBroken(f"{balancer.name}: these servers are both away and served: {sorted(both)}")


def _ports_given_up(node: Node) -> set[str]:
    return set(possible_servers(node.name)) - by_server({node.name: node}).keys()


def check_routes(balancer: Balancer, before: set[str]) -> None:
    """Check that a declared service has the host of each member that it serves; `before` are its earlier hosts."""
    hosts, served = declared_hosts(balancer), balancer.served_names
    needed = {dict(node.tags).get("hosts") for name, node in _members(balancer.heard).items() if name in served}
    if missing := needed - hosts - {None}:
        raise LawBroken(f"{balancer.name}: has no route for {sorted(missing)}")
    if before and not hosts:
        raise LawBroken(f"{balancer.name}: has forgotten the declared service")


def declared_hosts(balancer: Balancer) -> set[str]:
    services = balancer.loop.rollout.last_good_or_candidate.services
    return {host for service in services for host in service.hosts}


def _may_stand_by(balancer: Balancer, cluster: Cluster) -> set[str]:
    """Return the members that need no weight while another server takes the requests."""
    (service,) = balancer.loop.settings.trial_services
    if not (service.prefer and serving(balancer)):
        return set()
    return cluster.outliers | {name for name, node in by_server(balancer.heard).items() if _zone(node) != balancer.zone}


def _zone(node: Node) -> str:
    return dict(node.tags).get("zone", "")


def check_weights(balancer: Balancer, cluster: Cluster) -> None:
    """Check the effective weights against the faults of the cluster, and that HAProxy has those of the status."""
    weights = balancer.loop.report().weights.get("nodes")
    if weights is None:
        return
    runs = balancer.haproxy.weights()
    if wrong := {name for name, weight in runs.items() if (found := weights.of(name)) and found.weight != weight}:
        raise LawBroken(f"{balancer.name}: HAProxy has other weights than the status: {sorted(wrong)}")
    ready = {each.name: each for each in weights.facts.backend.servers if each.weight and not each.is_by_hand}
    usable = {name for name in ready if cluster.failures.get(name) != "L4CON" and name in balancer.answered_names}
    if usable and not serving(balancer):
        raise LawBroken(f"{balancer.name}: no server takes requests, although these could: {sorted(usable)}")
    if weights.panic_mode.is_on:
        return  # a trial may hold back the only good server
    good = ready.keys() - cluster.failures.keys() - cluster.outliers
    standby = cluster.outliers & ready.keys() if good else set()
    local = {name for name, node in by_server(cluster.nodes).items() if _zone(node) == balancer.zone}
    are_all_known = balancer.heard == cluster.nodes and by_server(cluster.nodes) == _members(cluster.nodes)
    if weights.zone and local and local <= good and are_all_known:
        standby |= ready.keys() - local
    limit = 0 if weights.facts.service.balance == "leastconn" else MAX_STANDBY_SHARE * sum(runs.values())
    if sum(runs.get(name, 0) for name in standby) > limit:
        raise LawBroken(f"{balancer.name}: too many requests go to {sorted(standby)}: {runs}")


async def check_handover(balancer: Balancer) -> None:
    """Stop the daemon, and check that it leaves nothing that only a daemon could undo."""
    weights = balancer.loop.report().weights.get("nodes")
    await balancer.stop()
    if weights is None or balancer.haproxy.mood is not Mood.WELL:
        return
    if off := balancer.haproxy.unchecked & weights.panic_mode.failing:
        raise LawBroken(f"{balancer.name}: the daemon has left checks off: {sorted(off)}")
    if out := {name for name, weight in balancer.haproxy.weights().items() if name in weights.parked and not weight}:
        raise LawBroken(f"{balancer.name}: the daemon has left servers on standby without a weight: {sorted(out)}")


async def settle(world: World) -> None:
    """End all faults, and let time pass. Failed members leave for good."""
    world.cluster.failures.clear()
    world.cluster.outliers.clear()
    for node in list(world.cluster.nodes.values()):
        if node.status == "failed":
            world.cluster.change(node.name, status="left")
    for balancer in world.balancers:
        balancer.behave()
        # A state that an operator sets just before a reload is lost if the daemon dies in that reload.
        balancer.haproxy.kills_after = None
    # A balancer restores the states set by an operator in a new HAProxy. A state that is set between the start of that
    # HAProxy and its first observation is unknown, and is replaced.
    await world.pass_time(OBSERVE_S)
    for balancer in world.balancers:
        for name in balancer.haproxy.addresses():
            balancer.haproxy.execute(f"set server nodes/{name} state ready")
        balancer.has_agent = True
        balancer.update_agent(world.cluster)
    await world.pass_time(QUIET_S)


def check_decision(balancer: Balancer) -> None:
    """Check that a fresh decision equals the standing one: no shortcut may miss an input that a rule reads."""
    parts, now = balancer.loop.parts, balancer.loop.now
    standing = parts.decisions.outcome
    if standing is None:
        return
    revision, view = parts.decider._inputs(standing.revision, now)
    fresh = decide(parts.membership.table, revision.table.services, view, revision.settings.policy, now)
    if fresh.lines != standing.decision.lines:
        raise LawBroken(f"{balancer.name}: a fresh decision has {fresh.lines}, not {standing.decision.lines}")


def check_rest(world: World) -> None:
    """Check that HAProxy and the file match the desired state after a quiet time, and that all balancers agree.

    Only the first configuration, a declared service and a HAProxy that does not answer are reasons for a reload.

    If no member asks for traffic, each balancer keeps the last server that it knew, which may differ between them.
    """
    wanted, digests = _wanted(world.cluster.nodes), {}
    for balancer in world.balancers:
        report, planned = balancer.loop.report(), balancer.loop.parts.planner.planned
        reloads, is_by_reload = balancer.haproxy.reloads, balancer.loop.settings.proxy.apply_mode == "reload"
        if reloads > 1 + world.cluster.declares + balancer.troubles and not is_by_reload:
            raise LawBroken(f"{balancer.name}: {reloads} reloads, and only the first one is for the servers")
        if planned.plan != Nothing():
            raise LawBroken(f"{balancer.name}: does not come to rest: {planned.plan}")
        found = {
            name: generation.servers_digest if generation else ""
            for name, generation in (("wanted", report.desired), ("runs", report.runs), ("file", report.on_disk))
        }
        if len(set(found.values())) > 1:
            raise LawBroken(f"{balancer.name}: differs from itself: {found}")
        digests[balancer.name] = found["runs"]
        check_decision(balancer)
        if unchecked := balancer.haproxy.unchecked:
            raise LawBroken(f"{balancer.name}: the health checks of these servers stay off: {sorted(unchecked)}")
        _check_servers(balancer, _members(world.cluster.nodes), wanted)
        declared = {dict(node.tags).get("hosts") for node in _members(world.cluster.nodes).values()}
        if world.cluster.declares and any(wanted.values()) and declared_hosts(balancer) != declared:
            raise LawBroken(f"{balancer.name}: has the hosts {declared_hosts(balancer)} instead of {declared}")
    if any(wanted.values()) and len(set(digests.values())) > 1:
        raise LawBroken(f"balancers differ: {digests}")


def _members(known: Mapping[str, Node]) -> dict[str, Node]:
    """Return the relevant members by server: those that are alive and have valid tags."""
    return {name: node for name, node in by_server(known).items() if node.status == "alive" and parses(node)}


def _wanted(known: Mapping[str, Node]) -> dict[str, int]:
    """Return the requested weight of each member, without those that their tags exclude."""
    return {name: weight_of(node) for name, node in _members(known).items() if "state" not in dict(node.tags)}


def _check_servers(balancer: Balancer, members: Mapping[str, Node], wanted: Mapping[str, int]) -> None:
    runs, (service,) = balancer.haproxy.weights(), balancer.loop.settings.trial_services
    if service.prefer:
        wrong = differing(runs, shares(balancer.zone, service.spill_below, members, wanted))
    else:
        wrong = {name: (runs.get(name), weight) for name, weight in wanted.items() if runs.get(name) != weight}
    if wrong:
        raise LawBroken(f"{balancer.name}: has other weights than it should: {wrong}")
    if any(wanted.values()) and (strange := serving(balancer) - wanted.keys()):
        raise LawBroken(f"{balancer.name}: sends requests to members that are not wanted: {sorted(strange)}")
