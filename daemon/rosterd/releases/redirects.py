"""Whether a new version redirects the pages of clients with a login, and whether that makes it worse. Pure.

A redirect counts as served, so no other rule sees these two faults:

- On an empty database, an application sends its users to a page such as /create, and drops their writes.
- With a new session secret, it sends them to the login. That is harmless.

The old version tells them apart: it has sent strangers to the login too, and not to the other page. A stranger is a
client without a cookie or a password.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from heapq import nlargest
from typing import Final

from rosterd.releases.error_rates import MOST
from rosterd.releases.evidence import Record
from rosterd.releases.findings import Notes, Worse
from rosterd.releases.routes import Route
from rosterd.releases.switch import Switch

MIN_PAGES: Final = 3
_REDIRECT: Final = 302


def pages_to_ask(routes: Mapping[Route, Record]) -> list[str]:
    """Return the users' main pages for which it is not known what the old version gives to a stranger."""
    visits = {}
    for route, record in _users_pages(routes).items():
        if "*" not in route.path and not record.old.to_strangers.total:
            visits[route.path] = record.old.to_users.delivered
    return nlargest(MIN_PAGES, visits, key=visits.__getitem__)


def judge_redirects(routes: Mapping[Route, Record], switch: Switch) -> Iterator[Notes]:
    """Yield a finding if most of the pages that users have asked for since the switch lead to one place."""
    asked = {route: record for route, record in _users_pages(routes).items() if record.new.to_users.total}
    target, redirected = _commonest_target(asked)
    pages = [route for route in asked if route.path != target]
    if not redirected or len(redirected) < MOST * len(pages):
        return
    finding = (
        f"{len(redirected)} of {len(pages)} pages of clients with a login lead to {target}, such as {redirected[0]}"
    )
    unwanted = [route for route in redirected if not switch.allows(route.path, _REDIRECT)]
    is_most_of_site = len(unwanted) >= max(MIN_PAGES, MOST * len(pages))
    if is_most_of_site and _is_own_path(target) and _has_login_elsewhere(routes, target):
        yield Notes(worse=Worse(f"{finding}; is its database empty?", remedy="--closes /"))
    else:
        yield Notes(redirected=finding)


def _users_pages(routes: Mapping[Route, Record]) -> dict[Route, Record]:
    """Return the pages that the old version has mostly delivered to clients with a login."""
    pages = {}
    for route, record in routes.items():
        to_users = record.old.to_users
        if 2 * to_users.delivered > to_users.total and route.is_page:
            pages[route] = record
    return pages


def _commonest_target(pages: Mapping[Route, Record]) -> tuple[str, list[Route]]:
    """Return the place to which the most pages lead, and those pages. The new version has delivered none of them."""
    undelivered = {route: record.new.to_users for route, record in pages.items() if not record.new.to_users.delivered}
    targets = Counter(target for responses in undelivered.values() for target in responses.targets)
    if not targets:
        return "", []
    [(target, _)] = targets.most_common(1)
    return target, [route for route, responses in undelivered.items() if target in responses.targets]


def _is_own_path(target: str) -> bool:
    return target.startswith("/") and not target.startswith("//")


def _has_login_elsewhere(routes: Mapping[Route, Record], target: str) -> bool:
    """Return whether the old version has turned strangers away, and sent none to this target.

    The users' pages count if anything is known of them. Elsewhere, a scanner may well be sent to /create. A site that
    turns nobody away had no login, so its cookies mean nothing, and the target may be a new login.
    """
    of_users_pages = [record.old.to_strangers for record in _users_pages(routes).values()]
    of_all_pages = [record.old.to_strangers for route, record in routes.items() if route.is_page]
    known = [responses for responses in of_users_pages if responses.total] or of_all_pages
    has_login = any(responses.targets or responses.denied for responses in known)
    return has_login and not any(target in responses.targets for responses in known)
