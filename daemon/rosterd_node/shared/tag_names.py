"""What the name of a tag was probably meant to be. No I/O.

Other programs have tags too, so a near miss is narrow: `prot` is `port`, but `stage` is not `state`.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import TYPE_CHECKING

from rosterd_node.shared.tags import LISTS, REGISTRAR, switch

if TYPE_CHECKING:
    from collections.abc import Iterable

ALLOW = "allow"
PASSWORD = "basic_auth_file"  # noqa: S105  a tag's name
LOGIN = "forward_auth"
RULES = "rules"
LOGIN_WORD = "auth"
"""Either a password or a login."""

_DENY = "deny|denied|blacklist|blocklist"
_PROTECTIONS = {
    ALLOW: re.compile(rf"(ip)?(allow|allowed|whitelist|{_DENY})(list|only|from|ips?|net(work)?s?|cidrs?)*"),
    PASSWORD: re.compile(r"(http)?(basicauth|authbasic|htpasswd)(user)?(s|file|sfile)?"),
    LOGIN: re.compile(r"forwardauth|authrequest"),
    RULES: re.compile(r"rule(set)?s?|middlewares?"),
}
"""Their names in other proxies, without separators."""

_LOGIN_WORDS = re.compile(r"(http)?(auth(entication)?|login|sso|oidc|oauth2?|passw(or)?d)(user|passw(or)?d|file|s)*")

_ADDRESS = re.compile(r"[0-9]+\.[0-9]+\.[0-9]+\.[0-9]+|[0-9]/[0-9]|::|([0-9A-Fa-f]{1,4}:){7}")
_UNIT = re.compile(r"_(per_s|s|file)$")

_LONG_NAME = 7
"""In a shorter name, another letter usually makes another word."""


def meant(tag: str, names: Iterable[str]) -> str:
    """Return the name that a tag is, or nearly is; empty if there is none. `check.path` is nearly `check`."""
    spellings = {_letters(form): name for name in names for form in (_UNIT.sub("", name), name)}
    for written in (_letters(tag), _letters(tag.partition(".")[0])):
        if written in spellings:
            return spellings[written]
        for spelling, name in spellings.items():
            if _is_slip(written, spelling):
                return name
    return ""


@lru_cache(maxsize=1024)
def protection_named(tag: str) -> str:
    """Return the key of the protection that a tag's name stands for; empty for any other tag."""
    for key, synonyms in _PROTECTIONS.items():
        if synonyms.fullmatch(_letters(tag)) or synonyms.fullmatch(_letters(tag.partition(".")[0])):
            return key
    return meant(tag, _PROTECTIONS)


@lru_cache(maxsize=1024)
def suggests_login(tag: str) -> bool:
    """Return whether a tag such as `auth` may ask for a password or a login. Other programs use these names too."""
    return _LOGIN_WORDS.fullmatch(_letters(tag)) is not None


@lru_cache(maxsize=1024)
def protection_in_label(key: str, value: str) -> str:
    """Return the protection that any part of the label `rosterd.KEY` nearly names; `LOGIN_WORD` for one like `auth`.

    This is wider than for a tag, since no other program has such a label.
    """
    words = key.split(".")
    if words[0] in ("port", "weight", "state", REGISTRAR) or words[-1] in LISTS:
        return ""  # the other words name a service or a site
    if words[0] == "service" and switch(value) is not None:
        return ""
    for word in (key, *reversed(words)):
        protection = protection_named(word) or _with_one_wrong_letter(_letters(word))
        allows_something_else = protection == ALLOW and word != key and not has_address(value)  # cors.allow.origin
        if protection and not allows_something_else:
            return protection
    return LOGIN_WORD if any(map(suggests_login, (key, *words))) else ""


def _with_one_wrong_letter(word: str) -> str:
    for name in (ALLOW, RULES):
        if len(word) == len(name) and sum(map(str.__ne__, word, name)) == 1 and word not in ("roles", "alloy"):
            return name
    return ""


def right_label(protection: str, site: str = "") -> str:
    """Return the remedy for a label that asks for a protection in vain. `site` is empty, or ends with a dot."""
    if protection == ALLOW:
        return f"write rosterd.{site}allow=NETWORKS, with the networks of the clients to admit"
    return f"write rosterd.{site}rules=NAME, with the name of a set [rules.NAME] in the settings"


def is_on(value: str) -> bool:
    return value.lower() not in {"", "none"} and switch(value) is not False


def is_denylist(tag: str) -> bool:
    """Return whether a tag that stands for `allow` lists the clients to refuse."""
    return re.search(_DENY, _letters(tag)) is not None


def has_address(value: str) -> bool:
    """Return whether a value has an IP address or a network, valid or not."""
    return _ADDRESS.search(value) is not None


def _letters(name: str) -> str:
    return re.sub(r"[-_.]", "", name).lower()


def _is_slip(written: str, name: str) -> bool:
    """Return whether one letter is missing, added or moved by one place; in a long name, also replaced."""
    if len(written) != len(name):
        shorter, longer = sorted((written, name), key=len)
        return any(longer[:index] + longer[index + 1 :] == shorter for index in range(len(longer)))
    wrong = [index for index in range(len(name)) if written[index] != name[index]]
    if len(wrong) == 1:
        return len(name) >= _LONG_NAME
    first = wrong[0]
    return wrong == [first, first + 1] and written[first : first + 2] == name[first : first + 2][::-1]
