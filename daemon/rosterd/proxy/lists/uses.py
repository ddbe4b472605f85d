"""How the rules of a configuration use its lists. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from rosterd.proxy.config_text.rules import Rule, is_any_edited, rules_with
from rosterd.proxy.referenced_files.references import LIST_ACTION, files_read_by, without_copies

_SET_VAR: Final = re.compile(r"set-var")
_TCP_REQUEST: Final = re.compile(r"tcp-request")


def writing_rules(text: str) -> dict[str, list[Rule]]:
    """Return the rules that write each list, with an action such as `add-acl`."""
    found: dict[str, list[Rule]] = {}
    for rule in rules_with(without_copies(text), LIST_ACTION):
        for name in LIST_ACTION.findall(rule.wording):
            found.setdefault(name, []).append(rule)
    return found


def with_edited_rules(running_text: str, text: str) -> set[str]:
    """Return the lists whose entries end with this edit, so that undoing a bad rule ends its bans."""
    before, after = writing_rules(running_text), writing_rules(text)
    return {name for name, rules in before.items() if is_any_edited(rules, after.get(name, ()))}


def read_at_start(text: str) -> set[str]:
    """Return the maps that `global` reads, which it does only once."""
    rules = rules_with(without_copies(text), _SET_VAR)
    return _read_by(rule for rule in rules if rule.line.section.keyword == "global")


def read_at_connect(text: str) -> set[str]:
    """Return the lists that judge a client only when it connects."""
    rules = rules_with(without_copies(text), _TCP_REQUEST)
    return _read_by(rule for rule in rules if rule.line.words[1:2] in (("connection",), ("session",)))


def _read_by(rules: Iterable[Rule]) -> set[str]:
    return {name for rule in rules for line in (rule.line, *rule.acls) for name in files_read_by(line.words)}
