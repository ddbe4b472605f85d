"""How the rules of a configuration use its lists. Pure."""

import re
from collections.abc import Iterable
from typing import Final

from rosterd.proxy.config_text.lines import lines_with
from rosterd.proxy.config_text.rules import Rule, is_any_edited, rules_with
from rosterd.proxy.referenced_files.references import LIST_ACTION, files_read_by, without_copies

_SET_VAR: Final = re.compile(r"set-var")
_TCP_REQUEST: Final = re.compile(r"tcp-request")
_ONE_NEGATED_TERM: Final = re.compile(r"! ?(?:\{[^{}]*\}|[^\s!{]+)")
_INDIRECT: Final = re.compile(r",map|\bacl\(")
_LUA_WRITE: Final = re.compile(rb"\b(?:add_acl|del_acl|set_map|del_map|get_patref)\b")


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


def shutting_out(text: str) -> tuple[set[str], set[str]]:
    """Return the lists that judge a client only when it connects.

    The first may shut it out by gaining its address, and the second by losing it.
    """
    rules = rules_with(without_copies(text), _TCP_REQUEST)
    by_gain, by_loss = set(), set()
    for rule in (each for each in rules if each.line.words[1:2] in (("connection",), ("session",))):
        names = _read_by([rule])
        refuses = _refuses_matches(rule)
        by_gain |= names if refuses is not False else set()
        by_loss |= names if refuses is not True else set()
    return by_gain, by_loss


def _refuses_matches(rule: Rule) -> bool | None:
    """Return whether a match shuts a client out, or lets it in. None if the rule is not that plain."""
    match rule.line.words[2:]:
        case [("accept" | "reject" | "silent-drop") as action, ("if" | "unless") as sense, *terms]:
            is_negated = any(each.startswith("!") for each in terms)
            is_plain = not is_negated or _ONE_NEGATED_TERM.fullmatch(" ".join(terms))
            if is_plain and not _INDIRECT.search(rule.wording):
                return (action != "accept") ^ (sense == "unless") ^ is_negated
    return None


def lua_scripts(text: str) -> set[str]:
    lines = (
        line for keyword in ("lua-load", "lua-load-per-thread") for line in lines_with(without_copies(text), keyword)
    )
    return {name for line in lines for name in line.words[1:2]}


def may_write(script: bytes, file_name: str) -> bool:
    """Return whether a Lua script changes lists, and names this one."""
    return file_name.encode(errors="surrogateescape") in script and bool(_LUA_WRITE.search(script))


def _read_by(rules: Iterable[Rule]) -> set[str]:
    return {name for rule in rules for line in (rule.line, *rule.acls) for name in files_read_by(line.words)}
