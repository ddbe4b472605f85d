"""Keeps the meaning of custom templates that were written for an earlier release. Pure."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from rosterd.config.templates.template import SHIPPED_PREFIX, Part, Template

_ROUTING: Final = f"{SHIPPED_PREFIX}routing"

_SERVICE_IS_SET: Final = re.compile(r"""(["']?)var\(txn\.service\)\1[ \t]+(?:-i[ \t]+)?-m[ \t]+found\b""")
"""In 0.2.0, this test failed for a request that went to the default service because it matched no route."""

_AS_IN_0_2: Final = "var(txn.unrouted_to,/),strcmp(txn.service) -m bool"
"""Holds if `txn.service` is set, and not merely to the default. Other uses of the variable keep today's meaning."""

_HAS_ROUTE: Final = "var(txn.has_route) -m found"

_OTHER_TEST: Final = re.compile(
    r"var\(txn\.service,[ \t]*(?P<fallback>[^){]+)\)|var\(txn\.service\)\S*[ \t]+-m[ \t]+len\b"
)
"""Other ways to notice that the variable is unset. These may be meant for today's meaning too, so they stay."""


@dataclass(frozen=True, slots=True)
class Older:
    """What the shipped fragments have to know of the custom files beside them. Templates see it as `older`."""

    tests_unset_service: bool
    needs_userlist_per_rules: bool
    """True with a copy of the fragment `access` from 0.3.0."""
    lacks_login_tables: bool
    """True with a copy of the fragment `tables` from 0.3.0."""


@lru_cache(maxsize=8)
def older_uses(template: Template) -> Older:
    sources = "".join((template.source, *(part.source for part in template.parts)))
    return Older(
        tests_unset_service=any(_SERVICE_IS_SET.search(part.source) for part in _beside_shipped_routing(template)),
        needs_userlist_per_rules="http_auth({{ service.rules }})" in sources,
        lacks_login_tables="backend rosterd:logins" not in sources,
    )


def source_to_compile(template: Template, part: Part) -> str:
    """Return the source of one of the template's files, with the same line numbers."""
    if part.is_shipped or not older_uses(template).tests_unset_service:
        return part.source
    return _SERVICE_IS_SET.sub(_AS_IN_0_2, part.source)


def outdated_lines(template: Template, default_service: str | None) -> Iterator[str]:
    """Yield a warning, with the new form, for each line that expects `txn.service` to be unset for the default."""
    if default_service is None:
        return
    for part in _beside_shipped_routing(template):
        for number, line in enumerate(part.source.split("\n"), 1):
            if line.lstrip().startswith(("#", "{#")):
                continue
            cause = f"{part.label}:{number}: since 0.3.0, txn.service is also set for the default service"
            other = _OTHER_TEST.search(line)
            if _SERVICE_IS_SET.search(line):
                new_line = _SERVICE_IS_SET.sub(_HAS_ROUTE, line.strip())
                yield f"{cause}. This test keeps its earlier meaning: to say so, write `{new_line}`"
            elif other and other["fallback"] != default_service:
                yield f"{cause}: to test for a request without a route, write `!{{ {_HAS_ROUTE} }}`"


def _beside_shipped_routing(template: Template) -> list[Part]:
    """Return the user's files. There are none to adapt if the template routes by itself, as a copy of any age does."""
    if all(part.name != _ROUTING for part in template.parts):
        return []
    return [Part("", template.source, template.label), *(part for part in template.parts if not part.is_shipped)]
