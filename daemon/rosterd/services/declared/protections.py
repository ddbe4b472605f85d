"""What the tags `rules` and `allow` ask for. Pure.

Other tags give a service one value at a time. These add up: a service has the protections of all its members.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from pydantic import TypeAdapter, ValidationError

from rosterd.services.declared.blocks import DeclaredService
from rosterd.services.keys import listed
from rosterd.services.rule_sets import Rulebook, RuleProblem
from rosterd.services.table import Refusal
from rosterd.values import Networks
from rosterd_node.shared.tags import NAME, quoted

_NETWORKS: Final = TypeAdapter[Networks](Networks)


@dataclass(frozen=True, slots=True)
class Protection:
    """The names of rule sets, and the text of each `allow`. Both are sorted, and not validated yet."""

    rules: tuple[str, ...] = ()
    allow: tuple[str, ...] = ()

    @classmethod
    def of(cls, tags: Mapping[str, str]) -> Protection:
        """An empty tag, as from a variable that is not set, asks for a protection that no service has."""
        names = (listed(tags["rules"]) or [""]) if "rules" in tags else []
        return cls(tuple(sorted(set(names))), (tags["allow"],) if "allow" in tags else ())

    def __bool__(self) -> bool:
        return bool(self.rules or self.allow)

    def __or__(self, other: Protection) -> Protection:
        return Protection(tuple(sorted({*self.rules, *other.rules})), tuple(sorted({*self.allow, *other.allow})))

    def covers(self, other: Protection) -> bool:
        return self | other == self


NO_PROTECTION: Final = Protection()


def protected(service: DeclaredService, protection: Protection, rulebook: Rulebook) -> DeclaredService | Refusal:
    """Return the service with the protection on top of its block's rules."""
    if not protection:
        return service
    for name in protection.rules:
        if not NAME.fullmatch(name):
            return Refusal(f"tag rules: {quoted(name)} is not the name of a set", "separate names with commas")
    if missing := tuple(name for name in protection.rules if name not in rulebook.sets):
        reason = f"tag rules: the settings have no [rules.{missing[0]}]"
        return Refusal(reason, "add that set, or correct the tag", missing_sets=missing)
    allow_lists: list[Networks | Refusal | None] = [_networks(text) for text in protection.allow]
    for allow in allow_lists or [None]:
        if isinstance(allow, Refusal):
            return allow
        found = rulebook.apply(service, protection.rules, allow)
        if isinstance(found, RuleProblem):
            return Refusal(found.reason, found.remedy)
        service = found
    return service


def _networks(text: str) -> Networks | Refusal:
    try:
        networks = _NETWORKS.validate_python(listed(text))
    except ValidationError as error:
        return Refusal(f"tag allow: {error.errors()[0]['msg'].removeprefix('Value error, ')}", "")
    return networks or Refusal("tag allow: it is empty", "name networks, such as 10.0.0.0/8, or remove the tag")
