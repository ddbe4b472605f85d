"""Finds the frontends through which HAProxy can send a write to a second server, after the first has received it.

Source: HAProxy's configuration manual, "retry-on", "disable-l7-retry" and "Using ACLs to form conditions".
"""

import re
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.proxy.config_text.proxies import Proxy

GUARD = "http-request disable-l7-retry if !{ method GET HEAD OPTIONS TRACE }"

_WRITES = ("POST", "PUT", "PATCH", "DELETE")
_UNPROCESSED = frozenset({"none", "conn-failure", "0rtt-rejected", "421", "425"})
"""Values of `retry-on` for requests that no server has acted on."""

_HAS_WAITED = "var(txn.may_go)"
"""The shipped lines let a request skip the rules that it has passed before its wait."""

_CONDITION = re.compile(r" (if|unless) (.*)")
_OR = re.compile(r" (?:\|\||or) ")
_TERM = re.compile(r"(!?) ?(?:\{ (.*?) \}|([^ !]+))")


def repeated_writes(proxies: Sequence[Proxy], meant: Container[str]) -> Iterator[Finding]:
    """Yield a finding for each such frontend. In the backends that are `meant`, the settings ask for it."""
    replaying = {each.name: each for each in proxies if each.name not in meant and _replays(each)}
    positions = {name: position for position, name in enumerate(replaying)}
    for frontend in (each for each in proxies if each.head.keyword != "backend" and replaying):
        repeated = _repeated_methods(frontend, replaying)
        for name in sorted(repeated, key=positions.__getitem__):
            backend = replaying[name]
            yield Finding(
                Kind.REPEATED_WRITE,
                f"through {frontend.title}, a write ({', '.join(repeated[name])}) can be delivered more than once, "
                f"because of `retry-on {backend.value('retry-on')}`",
                f"make `{GUARD}` the first rule of {backend.title}",
                frontend.head.heading,
            )


def _replays(proxy: Proxy) -> bool:
    if not (proxy.has_any_server and proxy.is_http) or proxy.value("retries") == "0":
        return False
    return not _UNPROCESSED.issuperset(proxy.value("retry-on").split())


def _repeated_methods(frontend: Proxy, replaying: Mapping[str, Proxy]) -> Mapping[str, list[str]]:
    """Return the writes that each of these backends can repeat for the clients of a frontend."""
    repeated = defaultdict[str, list[str]](list)
    for method in (each for each in _WRITES if not _guards(each, frontend)):
        reached = _reached(method, frontend)
        for name in replaying if reached is None else reached:
            if name in replaying and not _guards(method, replaying[name]):
                repeated[name].append(method)
    return repeated


def _reached(method: str, frontend: Proxy) -> set[str] | None:
    """Return the backends that a request with this method may reach; None if that can be any."""
    reached = set()
    for rule in frontend.all("use_backend"):
        target = "".join(rule.words[1:2])
        applies = _applies(rule, method, frontend)
        if applies is False:
            continue
        if "%" in target or "$" in target:
            return None
        reached.add(target)
        if applies:
            return reached
    default = frontend.value("default_backend")
    if "$" in default:
        return None
    return reached | {default or (frontend.name if frontend.head.has_servers else "")}


def _guards(method: str, proxy: Proxy) -> bool:
    """Return whether each request with this method passes a rule that disables its replay."""
    for rule in proxy.all("http-request"):
        match rule.words[1:]:
            case ["disable-l7-retry", *_] if _applies(rule, method, proxy):
                return True
            case ["allow", *words] if _HAS_WAITED not in words and _applies(rule, method, proxy) is not False:
                return False  # it ends the section's rules
    return False


def _applies(rule: ConfigLine, method: str, proxy: Proxy) -> bool | None:
    """Return whether a rule applies to requests with this method; None if that depends on more than the method."""
    if rule.is_conditional:
        return None
    condition = _CONDITION.search(" ".join(rule.words))
    if condition is None:
        return True
    holds = _any([_all_terms(terms, method, proxy) for terms in _OR.split(condition[2])])
    return holds if condition[1] == "if" else _not(holds)


def _all_terms(terms: str, method: str, proxy: Proxy) -> bool | None:
    failures = []
    for negation, inline, name in _TERM.findall(terms):
        matches = _matches(inline.split(), method) if inline else _acl_matches(name, method, proxy)
        failures.append(matches if negation else _not(matches))
    return _not(_any(failures))


def _acl_matches(name: str, method: str, proxy: Proxy) -> bool | None:
    if lines := proxy.all("acl", name):
        return _any([_matches(line.words[2:], method) for line in lines])
    if name.startswith("METH_"):
        return name == f"METH_{method}"
    return {"TRUE": True, "FALSE": False}.get(name)


def _matches(criterion: Sequence[str], method: str) -> bool | None:
    match criterion:
        case ["method", "-i", *methods] if all(map(str.isalpha, methods)):
            return method in map(str.upper, methods)
        case ["method", *methods] if all(map(str.isalpha, methods)):
            return method in methods
    return None


def _any(values: Sequence[bool | None]) -> bool | None:
    if True in values:
        return True
    return None if None in values else False


def _not(value: bool | None) -> bool | None:  # noqa: FBT001  an operand
    return None if value is None else not value
