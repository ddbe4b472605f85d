"""The lists of `/v1/status` that say which members and servers do not serve, and why."""

from collections.abc import Callable, Container
from itertools import islice

from rosterd.api import schema
from rosterd.api.announced_address import with_cause
from rosterd.api.overview import ALL, STRAY, UNMATCHED, Overview
from rosterd.api.tracked_ranges import with_range_as_cause
from rosterd.model import Member
from rosterd.policy import Category, Decision
from rosterd.report import Report
from rosterd.services.unused_tags import warnings_by_tag

MAX_NAMES = 20
"""Maximum number of names listed of members that do not serve for one reason."""

MAX_ERRORS = 100


def displaced_answer(decision: Decision, report: Report) -> list[schema.Displaced]:
    found = (with_cause(report, each) for each in decision.excluded[Category.DISPLACED])
    return [{"service": each.service, "server": each.name, "by": each.by, "reason": each.reason} for each in found]


def barred_answer(decision: Decision, report: Report) -> list[schema.Barred]:
    barred = (with_cause(report, each) for each in decision.excluded[Category.BARRED])
    found = (with_range_as_cause(report, decision, each) for each in barred)
    return [{"service": each.service, "server": each.name, "reason": each.reason} for each in found]


def full_answer(decision: Decision) -> list[schema.Full]:
    return [
        {
            "service": service,
            "max_servers": next(iter(left_out.values())).max_servers,
            "left_out": len(left_out),
            "names": list(islice(left_out, MAX_NAMES)),
        }
        for service, left_out in decision.left_out.items()
    ]


def damped_answer(decision: Decision, report: Report) -> list[schema.Damped]:
    return [
        {"service": each.service, "server": each.name, "for_s": max(0.0, -report.age_s(each.until))}
        for each in decision.excluded[Category.DAMPED]
    ]


def quarantined_answer(decision: Decision) -> list[schema.Quarantined]:
    return [
        {"name": each.name, "address": str(each.address) if each.address else None, "reason": each.reason}
        for each in decision.quarantined
    ]


def declaration_errors_answer(report: Report) -> list[schema.DeclarationError]:
    faults_first = sorted(report.service_table.errors, key=lambda each: each.is_not_admitted)
    return [
        {
            "service": each.service,
            "members": list(each.members[:MAX_NAMES]),
            "reason": each.text,
            "not_admitted": each.is_not_admitted,
        }
        for each in faults_first[:MAX_ERRORS]
    ]


def host_problems_answer(report: Report) -> list[schema.HostProblem]:
    problems = [each for each in report.host_problems if not each.crashes]
    of_hosts_first = sorted(problems, key=lambda each: bool(each.container))
    return [
        {"host": each.host, "container": each.container, "reason": each.text} for each in of_hosts_first[:MAX_ERRORS]
    ]


def crashing_answer(report: Report) -> list[schema.Crashing]:
    crashing = [each for each in report.host_problems if each.crashes]
    return [
        {"host": each.host, "container": each.container, "crashes": each.crashes, "reason": each.text}
        for each in crashing[:MAX_ERRORS]
    ]


def unused_tags_answer(report: Report) -> list[schema.UnusedTag]:
    found = islice(warnings_by_tag(report.unused_tags, report.table).items(), MAX_ERRORS)
    return [
        {"tag": each.tag, "members": list(names[:MAX_NAMES]), "members_total": len(names), "reason": each.text}
        for each, names in found
    ]


def stray_states_answer(overview: Overview) -> list[schema.StrayState]:
    """Return the first members that still serve because their `state.NAME` tag names no service."""
    report = overview.report
    services = {service.name for service in report.services}
    first = (report.table.entries[name].subject for name in overview.members.get((ALL, STRAY), ())[:MAX_NAMES])
    return [
        {"name": member.name, "node": member.node, "tags": member.stray_states(services)}
        for member in first
        if isinstance(member, Member)
    ]


def unmatched_answer(
    overview: Overview, is_wanted: Callable[[schema.UnmatchedMember], bool] = lambda _: True
) -> schema.Unmatched:
    """Count the members that are alive and match no service, without the balancers, and list the first wanted ones."""
    report = overview.report
    names = overview.members.get((ALL, UNMATCHED), ())
    asked = {"role"} if report.claims is not None else set()
    asked |= {tag for service in report.services for tag in service.match}
    subjects = (report.table.entries[name].subject for name in names)
    rows = (_unmatched_row(member, asked) for member in subjects if isinstance(member, Member))
    return {"total": len(names), "members": list(islice(filter(is_wanted, rows), MAX_NAMES))}


def _unmatched_row(member: Member, asked: Container[str]) -> schema.UnmatchedMember:
    tags = {tag: value for tag, value in member.tags.items() if tag in asked}
    return {"name": member.name, "node": member.node, "address": str(member.address), "tags": tags}
