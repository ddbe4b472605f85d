"""Whether a new version redirects the pages of clients with a login, and whether that makes it worse. Pure.

A redirect counts as served, so no other rule sees these two faults:

- On an empty database, an application sends its users to a page such as /create, and drops their writes.
- With a new session secret, it sends them to the login. That is harmless.

The old version tells them apart: it has sent strangers to the login too, and not to the other page. A stranger is a
client without a cookie or a password.
"""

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
    """Yield a finding if most of the pages that users have asked for since the switch lead to one new place."""
    asked = {route: record for route, record in _users_pages(routes).items() if record.new.to_users.total}
    target, redirected = _commonest_new_target(asked)
    most = MOST * len([route for route in asked if route.path != target])
    lost = [route for route in redirected if not asked[route].new.to_users.delivered]
    # A user whose session has expired is redirected once, logs in, and gets that page.
    is_one_session = len(redirected) < MIN_PAGES and not lost
    if is_one_session or len(redirected) < most:
        return
    finding = f"{len(redirected)} pages of clients with a login lead to {target}, such as {redirected[0]}"
    if len(redirected) == 1:
        finding = f"{redirected[0]} leads clients with a login to {target}"
    unwanted = [route for route in lost if not switch.allows(route.path, _REDIRECT)]
    if len(unwanted) >= max(MIN_PAGES, most) and _is_own_path(target) and _has_login_elsewhere(routes, target):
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


def _commonest_new_target(pages: Mapping[Route, Record]) -> tuple[str, list[Route]]:
    """Return the place to which the most pages lead users, and those pages. What both versions do is left out."""
    routes_by_target: dict[str, list[Route]] = {}
    for route, record in pages.items():
        new = record.new.to_users
        old = record.old.to_users
        for target in new.targets:
            if target not in old.targets or not new.delivered:
                routes_by_target.setdefault(target, []).append(route)
    return max(routes_by_target.items(), key=lambda item: len(item[1]), default=("", []))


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
