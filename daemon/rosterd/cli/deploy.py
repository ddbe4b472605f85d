"""`rosterd deploy-step`: runs the state machine of `rosterd-deploy` until the script has something to do.

The script passes the state and the containers as arguments, and gets lines on standard output: `state TOKEN`, its
commands, and at last `exit CODE`. It has no other channel, since the variable ROSTERD need not forward standard input.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
import secrets
import sys
import time
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from pydantic import TypeAdapter

from rosterd.cli.cluster import ANSWER_WITHIN_S, Cluster, cluster_for
from rosterd.cli.rolling.watch import comparisons_in
from rosterd.errors import NodeError, SerfError
from rosterd.escaping import escaped
from rosterd.members.validation import parse_member
from rosterd.model import Member, MemberRecord
from rosterd.releases import deploy_query
from rosterd.releases.comparison import Judgement
from rosterd.releases.containers import Engines, replicas_elsewhere
from rosterd.releases.deploy import LOOK, Decision, Deploy, Facts, Options, Step, advance, begin, paths_to_try
from rosterd.releases.rehearsal import Tried
from rosterd.releases.standing import Conflict, Standing, gravest
from rosterd.releases.switch import MAX_CLOSED, MAX_REPLICAS, Switch, identity_of, mark_of
from rosterd.releases.verdict import Verdict
from rosterd.serf import balancer_query, watch_query
from rosterd.serf.node_names import Node
from rosterd.serf.state_change import ChangeTimeouts
from rosterd_node import verdicts

INTERVAL_S: Final = 0.2
LOOK_AFTER_S: Final = 5.0
"""The script lists the containers again after this time. The balancers notice a crash long before."""

SILENT: Final = "it does not respond, or its rosterd is stopped"
FIRST_WITH_SWITCH: Final = (0, 4)

_STATE: Final = TypeAdapter(Deploy)


def first_state(  # noqa: PLR0913  the options of the command
    *,
    name: str,
    owner: str,
    hosts: Sequence[str],
    paths: Sequence[str],
    closes: Sequence[str],
    wait_s: float,
    watch_s: float | None,
    skipped: Sequence[str],
    no_fallback: bool,
    is_rollback: bool,
    is_of_project: bool,
    stops_first: bool,
    only_recovers: bool,
) -> Deploy:
    closed = tuple(map(unquote, closes))
    switch = Switch(
        id=secrets.token_hex(4),
        name=_word(name, deploy_query.MAX_NAME),
        holder=secrets.token_hex(4),
        owner=_word(owner, deploy_query.MAX_OWNER),
        falls_back=not no_fallback,
        is_watched=watch_s != 0,
        is_rollback=is_rollback,
        watch_s=math.ceil(watch_s or 0),
        closes=frozenset(map(mark_of, closed[:MAX_CLOSED])),
    )
    named = tuple(map(unquote, hosts)) or ("",)
    options = Options(switch, wait_s, watch_s, tuple(map(unquote, paths)), tuple(skipped), named, is_rollback)
    options = replace(options, is_of_project=is_of_project, stops_first=stops_first, only_recovers=only_recovers)
    return begin(replace(options, closes=closed), time.time())


def _word(encoded: str, max_length: int) -> str:
    return re.sub(r"[^\w./@:-]", "_", unquote(encoded), flags=re.ASCII)[-max_length:]


def state_in(token: str) -> Deploy:
    """Raises ValueError."""
    return _STATE.validate_json(urlsafe_b64decode(token))


def step(settings_file: Path | None, deploy: Deploy, engines: Engines) -> None:
    decision = asyncio.run(_run(_Balancers(cluster_for(settings_file, deploy.options.skipped)), deploy, engines))
    lines = [f"state {urlsafe_b64encode(_STATE.dump_json(decision.deploy)).decode()}", *decision.commands]
    if decision.exit_code is not None:
        lines.append(f"exit {decision.exit_code}")
    sys.stdout.writelines(f"{line}\n" for line in lines)


def renew(settings_file: Path | None, deploy: Deploy) -> None:
    """Keep the lock while the script is busy."""
    asyncio.run(_Balancers(cluster_for(settings_file, ())).renew(deploy.switch))


async def _run(balancers: _Balancers, deploy: Deploy, engines: Engines) -> Decision:
    began_at, is_fresh = time.monotonic(), True
    while True:
        decision = advance(deploy, replace(await balancers.facts(deploy, engines), are_engines_fresh=is_fresh))
        with contextlib.suppress(OSError):  # the terminal may be gone
            sys.stderr.writelines(f"rosterd-deploy: {escaped(message)}\n" for message in decision.messages)
        if decision.commands or decision.exit_code is not None:
            return decision
        if decision.deploy == deploy:
            if time.monotonic() >= began_at + LOOK_AFTER_S:
                return replace(decision, commands=(LOOK,))
            await asyncio.sleep(INTERVAL_S)
        deploy, is_fresh = decision.deploy, False


@dataclass(slots=True)
class _Balancers:
    """Tells the balancers the deploy's switch, and collects the facts that its present step needs."""

    cluster: Cluster
    tried: dict[str, Tried] = field(default_factory=dict)

    async def renew(self, switch: Switch) -> None:
        alive = [each for each in await self.cluster.balancers() if each.is_alive]
        await self.cluster.ask(deploy_query.QUERY, deploy_query.payload_of(switch), alive)

    async def facts(self, deploy: Deploy, engines: Engines) -> Facts:
        try:
            return await self._facts(deploy, engines)
        except (SerfError, NodeError) as error:  # the agent may be restarting, or a node has just left
            return Facts(time.time(), engines, error=str(error))

    async def _facts(self, deploy: Deploy, engines: Engines) -> Facts:
        records = await self.cluster.members()
        alive = _members_in(records, b"alive")
        of_failed_hosts = [each for each in _members_in(records, b"failed") if "@" in each.node]
        found = {each.ref: each.member_among(alive) for each in engines.running}
        members = {ref: member for ref, member in found.items() if member is not None}
        identities = {ref: identity_of(member) for ref, member in members.items()}
        switch = deploy.switch
        if deploy.step is Step.LOCK:  # so that a deploy of the same service under another name is found
            switch = replace(switch, old=frozenset(sorted(identities.values())[:MAX_REPLICAS]))
        balancers = await self.cluster.balancers()
        older = [each for each in balancers if each.node in deploy.older_balancers]
        answers = await self._tell(deploy, switch, [each for each in balancers if each not in older])
        if deploy.step is Step.LOCK:
            older = await self._older([each for each, answer in answers.items() if answer == SILENT])
        standings = {each: answer for each, answer in answers.items() if isinstance(answer, Standing)}
        skipped = set(deploy.options.skipped)
        await self._set_states(deploy, members)
        return Facts(
            engines=engines,
            identities=identities,
            alive=frozenset(map(identity_of, alive)),
            left_out=replicas_elsewhere(members.values(), [*alive, *of_failed_hosts]),
            standings={each.node: standing for each, standing in standings.items()},
            conflict=gravest(each for each in answers.values() if isinstance(each, Conflict)),
            silent={
                each.node: answer
                for each, answer in answers.items()
                if isinstance(answer, str) and each not in older and skipped.isdisjoint((each.node, each.name))
            },
            older=tuple(each.node for each in older),
            problems=await self._problems(deploy, members),
            tried=await self._try(deploy, standings),
            worse_on_older=await self._worse_on_older(deploy, members, older),
            now=time.time(),
        )

    async def _tell(
        self, deploy: Deploy, switch: Switch, balancers: Sequence[Node]
    ) -> Mapping[Node, Standing | Conflict | str]:
        """The lock is taken from one balancer after the other, so that the first decides between two deploys."""
        answers: dict[Node, Standing | Conflict | str] = dict.fromkeys(balancers, verdicts.LOST.unknown)
        alive = [each for each in balancers if each.is_alive]
        for group in ([each] for each in alive) if deploy.step is Step.LOCK else (alive,):
            responses = await self.cluster.ask(deploy_query.QUERY, deploy_query.payload_of(switch), group)
            for each in group:
                answers[each] = deploy_query.answer_in(responses[each.name]) if each.name in responses else SILENT
            if any(isinstance(each, Conflict) and not each.is_abandoned for each in answers.values()):
                break
        return answers

    async def _older(self, silent: Sequence[Node]) -> list[Node]:
        states = balancer_query.states_in(await self.cluster.ask(balancer_query.QUERY, b"", silent))
        return [each for each in silent if each.name in states and _is_older(states[each.name].version)]

    async def _set_states(self, deploy: Deploy, members: Mapping[str, Member]) -> None:
        for ref, state in deploy.wanted_states.items():
            if ref in members and members[ref].tags.get("state", "ready") != state.value:
                timeouts = ChangeTimeouts(ANSWER_WITHIN_S, ANSWER_WITHIN_S)
                with contextlib.suppress(NodeError):  # the verdicts show it, and the next round tries again
                    await self.cluster.set_state([members[ref].name], state, timeouts)

    async def _problems(self, deploy: Deploy, members: Mapping[str, Member]) -> list[str]:
        awaited = {Step.PAUSE: deploy.old, Step.AWAIT: deploy.new, Step.RETIRE: deploy.old, Step.DROP: deploy.new}
        refs = awaited.get(deploy.step, ())
        asked, skipped, problems = [members[ref] for ref in refs if ref in members], deploy.options.skipped, list[str]()
        found = await self.cluster.waiter.ask(verdicts.QUERY, [each.name for each in asked]) if asked else {}
        for member in asked:
            if deploy.step is Step.AWAIT:  # each check of a new container has begun after the deploy
                reasons = verdicts.not_back(found[member.name], skipped, math.inf, drained=True)
            else:
                reasons = verdicts.not_idle(found[member.name], skipped)
            problems += _of_container(member.node, reasons, found[member.name])
        return problems

    async def _try(self, deploy: Deploy, standings: Mapping[Node, Standing]) -> Mapping[str, Tried]:
        paths = paths_to_try(deploy, Verdict.sum_of(each.verdict for each in standings.values()))
        if not paths or not standings:
            return {}
        balancer = max(standings, key=lambda each: (standings[each].new_up, standings[each].rehearses))
        for path in (each for each in paths if each not in self.tried):
            payload = deploy_query.try_payload(deploy.switch.id, path)
            responses = await self.cluster.ask(deploy_query.TRY, payload, [balancer])
            if tried := deploy_query.tried_in(responses.get(balancer.name, b""), path, deploy.switch):
                self.tried[path] = tried
        return self.tried

    async def _worse_on_older(self, deploy: Deploy, members: Mapping[str, Member], older: Sequence[Node]) -> str:
        """These balancers mix the versions, and compare them as for `rosterd watch`."""
        names = [members[ref].name for ref in deploy.new if ref in members]
        if not older or not names or not deploy.switch.is_watched or not deploy.step.is_on_trial:
            return ""
        responses: dict[str, bytes] = {}
        for payload in watch_query.payloads_for(deploy.switch.id, names):
            responses |= await self.cluster.ask(watch_query.QUERY, payload, older)
        counts = (watch_query.counted_in(each) for each in responses.values())
        comparisons = comparisons_in(each for each in counts if not isinstance(each, str))
        return next((str(each) for each in comparisons.values() if each.judgement() is Judgement.WORSE), "")


def _of_container(node: str, reasons: Sequence[str], found: Mapping[str, verdicts.Verdict]) -> Iterator[str]:
    """A reason begins with the name of the balancer that gives it, which is at fault only if it has no verdict."""
    witnesses: dict[str, list[str]] = {}
    for reason in reasons:
        balancer, _, finding = reason.partition(": ")
        if balancer in found and not found[balancer].unknown:
            witnesses.setdefault(finding, []).append(balancer)
        else:
            yield f"{node}: {reason}"
    for finding, balancers in witnesses.items():
        yield f"{node}: {finding} (seen from {', '.join(balancers)})"


def _members_in(records: Sequence[MemberRecord], status: bytes) -> list[Member]:
    parsed = (parse_member(record) for record in records if record.status == status)
    return [each for each in parsed if isinstance(each, Member)]


def _is_older(version: str) -> bool:
    return tuple(map(int, re.findall(r"\d+", version)[:2])) < FIRST_WITH_SWITCH
