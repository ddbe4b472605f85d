"""Changes a member's tags. With `--verify`, takes them back if they harm a service; tag_trial.py has the rules."""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING

from rosterd_node.member.console import NotDoneError, wait, warn
from rosterd_node.member.local_agent import AgentError, LocalAgent, tags_after
from rosterd_node.member.membership import balancers_of
from rosterd_node.member.tag_trial import Finding, TagTrial, at_stake
from rosterd_node.shared.node_services import NodeServices, Standing, digest_of
from rosterd_node.shared.verdicts import SETTLE_S

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Collection, Mapping, Sequence

    Stakes = Mapping[str, Mapping[str, Standing]]


def change_tags(agent: LocalAgent, changes: Mapping[str, str | None], options: argparse.Namespace) -> None:
    """Set tags, and delete those whose value is None."""
    old = agent.own().tags
    if not options.verify or tags_after(old, changes) == old:
        agent.change_tags(changes)
        return
    stakes = at_stake(_before(agent, options.skip_balancer), options.allow_down)
    try:
        agent.change_tags(changes)
        findings = _tried(agent, stakes, options.timeout, ends_at=_is_decided)
    except BaseException:
        with contextlib.suppress(AgentError):
            _restore(agent, old)
        raise
    if findings:
        _restore(agent, old)
        raise NotDoneError(_refusal(findings, _recovery(agent, stakes, options.timeout)))


def _before(agent: LocalAgent, skipped: Collection[str]) -> dict[str, NodeServices]:
    """Return the responses of the balancers. One of them is enough, so that a failed balancer holds up no repair."""
    responses: dict[str, NodeServices] = {}
    wanted = balancers_of(agent.members()).keys() - set(skipped)

    def has_response() -> bool:
        responses.update(_asked(agent, wanted))
        return bool(responses)

    if wanted and not wait(has_response, SETTLE_S):
        raise NotDoneError(
            f"the tags cannot be verified, and were not changed: {', '.join(sorted(wanted))} may be down, not ready, "
            "or older than this machine; to go on without a balancer, add --skip-balancer NAME"
        )
    for name in sorted(wanted - responses.keys()):
        warn(f"{name} does not respond, so the tags are not verified there")
    return responses


def _asked(agent: LocalAgent, balancers: Collection[str]) -> Mapping[str, NodeServices]:
    """`serf query` now and then crashes at its end. That is a lost query, and no verdict on the tags."""
    try:
        return agent.services(balancers)
    except AgentError:
        return {}


def _tried(
    agent: LocalAgent, stakes: Stakes, within_s: float, ends_at: Callable[[Sequence[Finding]], bool]
) -> Sequence[Finding]:
    """Ask the balancers about the present tags until `ends_at` holds, and return the last findings."""
    trial = TagTrial(stakes, digest_of(agent.own().tags))
    findings: list[Finding] = []

    def has_ended() -> bool:
        asked_at = time.monotonic()
        responses = _asked(agent, stakes.keys())
        findings[:] = trial.findings(responses, asked_at, time.monotonic())
        return ends_at(findings)

    next_check_s = max((each.checked_s for services in stakes.values() for each in services.values()), default=0.0)
    wait(has_ended, within_s + next_check_s)
    return findings


def _is_decided(findings: Sequence[Finding]) -> bool:
    return not findings or any(each.is_harm for each in findings)


def _restore(agent: LocalAgent, old: Mapping[str, str]) -> None:
    present = agent.own().tags
    agent.change_tags({key: old.get(key) for key in {*old, *present} if old.get(key) != present.get(key)})


def _recovery(agent: LocalAgent, stakes: Stakes, within_s: float) -> Sequence[Finding]:
    """Wait for the checks with the old tags. While they still fail, the same tags would pass as a repair."""
    return _tried(agent, stakes, within_s, ends_at=lambda findings: not findings)


def _refusal(findings: Sequence[Finding], unrecovered: Sequence[Finding]) -> str:
    causes = [each for each in findings if each.is_harm] or findings
    flags = " ".join(f"--allow-down {name}" for name in sorted({each.service for each in causes}))
    lines = [*map(str, causes), f"the tags are as they were: correct the new ones, or add {flags} if you mean it"]
    if unrecovered:
        lines.append(f"even so, {unrecovered[0]}: see `rosterd-node status`")
    return "\n".join(lines)
