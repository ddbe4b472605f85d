"""The names of earlier releases, which keep working. docs/project/upgrade-notes.md lists them for users.

The edges of the program apply these tables: loading settings, template variables, HTTP responses, the log, and the
client of the commands. All other code knows only current names. To rename something public, add a row here.

Every command imports this module, so it imports no library.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Iterable, Iterator, Mapping, MutableMapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:
    from prometheus_client import Metric

# In each table the key is the old name, and the value is the current one.

SETTINGS: Final[Mapping[str, str]] = {
    "serf.exchange_interval_s": "serf.anti_entropy_interval_s",
    "serf.stats_interval_s": "serf.poll_interval_s",
    "serf.backoff_longest_s": "serf.backoff_max_s",
    "proxy.errors_503_file": "proxy.error_503_file",
    "proxy.retry": "proxy.retry_on",
    "proxy.apply": "proxy.apply_mode",
    "proxy.check_spread_s": "proxy.health_check_spread_s",
    "proxy.answer_timeout_s": "proxy.socket_timeout_s",
    "proxy.check_timeout_s": "proxy.validate_timeout_s",
    "proxy.tls_certificates": "tls.certificates",
    "reload.quiet_s": "reload.debounce_s",
    "reload.longest_s": "reload.max_delay_s",
    "reload.least_interval_s": "reload.min_interval_s",
    "reload.most_old_workers": "reload.max_old_workers",
    "reload.file_quiet_s": "reload.file_debounce_s",
    "reload.file_longest_s": "reload.file_max_delay_s",
    "reload.backoff_longest_s": "reload.backoff_max_s",
    "policy.longest_hold_s": "policy.max_hold_s",
    "policy.guard_share": "policy.guard_failed_ratio",
    "policy.stale_limit_s": "policy.stale_after_s",
    "services.least_servers": "services.min_servers",
    "services.panic_share": "services.panic_ratio",
    "services.max_ejected_share": "services.max_ejected_ratio",
}
"""Also the environment variables of these keys, and the keys of `proxy` in templates."""

FIELDS: Final[Mapping[str, Mapping[str, str]]] = {
    "Status": {"proxy": "haproxy"},
    "Agent": {"since_s": "state_age_s", "stale_s": "members_age_s"},
    "Proxy": {"since_s": "state_age_s"},
    "File": {"level": "in_sync"},
    "Server": {"held": "kept", "by_hand": "manual_state", "since_s": "health_age_s"},
    "Leaving": {"since_s": "leaving_for_s"},
    "Member": {"since_s": "status_age_s"},
    "members.went_stale": {"stale_s": "members_age_s"},
}
"""JSON fields, by the name of their type in `api.schema`, or of their log event."""

FLAGS: Final = frozenset({"by_hand"})
"""Old fields that are true if the current field has a value."""

_NESTED: Final[Mapping[str, Mapping[str, str]]] = {
    "Status": {"agent": "Agent", "haproxy": "Proxy", "proxy": "Proxy", "file": "File", "services": "Service"},
    "Service": {"servers": "Server", "leaving": "Leaving"},
    "Members": {"members": "Member"},
}

METRICS: Final[Mapping[str, str]] = {
    "rosterd_agent_stale_seconds": "rosterd_members_age_seconds",
    "rosterd_edit_rejected": "rosterd_config_candidate_rejected",
    "rosterd_file_lags": "rosterd_config_file_pending",
    "rosterd_proxy_old_workers": "rosterd_haproxy_old_workers",
    "rosterd_proxy_up": "rosterd_haproxy_up",
    "rosterd_servers_held": "rosterd_servers_kept",
    "rosterd_turns_failed": "rosterd_reconcile_errors",
    "rosterd_wake_to_applied_seconds": "rosterd_change_apply_duration_seconds",
    "rosterd_wakeups": "rosterd_reconcile_triggers",
}
"""Metric families: a counter has no `_total` here."""

LABEL_VALUES: Final[Mapping[str, tuple[str, str, str]]] = {
    "rosterd_member_changes": ("transition", "lost", "unseen"),
    "rosterd_reload_reasons": ("reason", "command_refused", "command_rejected"),
}
"""Metrics that kept their name: the label, its old value and its current one."""

EVENTS: Final[Mapping[str, str]] = {
    "edit.taken": "config.candidate_loaded",
    "edit.rejected": "config.candidate_rejected",
    "edit.accepted": "config.candidate_accepted",
    "config.not_kept": "config.backup_failed",
    "template.not_kept": "template.backup_failed",
    "seed.refused": "seed.join_failed",
    "exchange.refused": "anti_entropy.failed",
    "watch.refused": "watch.failed",
    "command.refused": "runtime.command_rejected",
    "change.failed": "runtime.failed",
    "apply.failed": "reload.failed",
    "config.followed": "config_file.updated",
    "config.restored": "config_file.restored",
    "server.held": "server.kept",
    "state.completed": "daemon.ready",
    "servers.inherited": "servers.adopted",
    "member.lost": "member.unseen",
    "member.leaving_seen": "member.leaving",
    "server.taken_out": "server.manual_state_set",
    "server.given_back": "server.manual_state_cleared",
    "turn.failed": "reconcile.failed",
}

_OLD_METRICS: Final = {new: old for old, new in METRICS.items()}
_OLD_EVENTS: Final = {new: old for old, new in EVENTS.items()}
_PROXY_KEYS: Final = {
    old.removeprefix("proxy."): new.removeprefix("proxy.") for old, new in SETTINGS.items() if new.startswith("proxy.")
}
_PROXY_KEY_IN_TEMPLATE: Final = re.compile(r"""\bproxy(?:\.|\[["'])(\w+)""")
_JINJA_COMMENT: Final = re.compile(r"\{#.*?(?:#\}|\Z)", re.DOTALL)


class OldName(NamedTuple):
    """An old name in an input, which gets one warning."""

    old: str
    new: str
    where: str

    def __str__(self) -> str:
        return f"{self.where}: {self.old} is deprecated: write {self.new}"


def version_error(version: object, supported: int = 1) -> str:
    """Return why a stored format of this version cannot be read; empty if it can. None stands for version 1."""
    if version is None or (type(version) is int and 1 <= version <= supported):
        return ""
    if type(version) is int and version > supported:
        return f"has format version {version}, and this rosterd reads up to {supported}: upgrade rosterd"
    return f"has the format version {version!r:.40}, which is not a whole number from 1"


# --- settings and templates -------------------------------------------------------------------------------------


def old_keys_in(content: Mapping[str, Any]) -> dict[str, str]:
    """Return the old keys of parsed settings, each with its current name."""
    return {old: new for old, new in SETTINGS.items() if any(_tables_with(old, content))}


def _tables_with(key: str, content: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    section, name = key.split(".")
    tables = content.get(section)
    return (
        each for each in (tables if isinstance(tables, list) else [tables]) if isinstance(each, dict) and name in each
    )


def rename_settings(content: dict[str, Any]) -> tuple[dict[str, str], list[str]]:
    """Rename the old keys of parsed settings in place.

    Returns the old keys that were found, each with its current name, and an error for each that conflicts with it.
    """
    found = {}
    conflicts = []
    for old, new in SETTINGS.items():
        (section, old_key) = old.split(".")
        (new_section, new_key) = new.split(".")
        for table in _tables_with(old, content):
            found[old] = new
            value = table.pop(old_key)
            target = table if new_section == section else content.setdefault(new_section, {})
            if isinstance(target, dict) and target.setdefault(new_key, value) != value:
                conflicts.append(f"{old} and {new} are one setting with two different values: remove {old}")
    return found, conflicts


def with_old_proxy_keys(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the attributes of the template variable `proxy`, with the old names."""
    return {**values, **{old: values[new] for old, new in _PROXY_KEYS.items()}}


def old_names_in_template(source: str, where: str) -> list[OldName]:
    """Return each old key of `proxy` that a template uses, once."""
    used = set(_PROXY_KEY_IN_TEMPLATE.findall(_JINJA_COMMENT.sub("", source)))
    return [OldName(f"proxy.{old}", f"proxy.{new}", where) for old, new in _PROXY_KEYS.items() if old in used]


# --- JSON -------------------------------------------------------------------------------------------------------


def with_old_fields(kind: str, fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return an object of this type, or a part of one, with the old names beside the current ones, at every depth."""
    result = dict(fields)
    for name, nested in _NESTED.get(kind, {}).items():
        if isinstance(value := result.get(name), list):
            result[name] = [with_old_fields(nested, each) for each in value]
        elif value is not None:
            result[name] = with_old_fields(nested, value)
    for old, new in FIELDS.get(kind, {}).items():
        if new in result:
            result[old] = bool(result[new]) if old in FLAGS else result[new]
    return result


def add_current_fields(kind: str, value: object) -> None:
    """Add the current names to the response of an older daemon, in place."""
    for fields in value if isinstance(value, list) else [value]:
        if not isinstance(fields, dict):
            continue
        for name, nested in _NESTED.get(kind, {}).items():
            add_current_fields(nested, fields.get(name))
        for old, new in FIELDS.get(kind, {}).items():
            if old in fields and old not in FLAGS:
                fields.setdefault(new, fields[old])


def published_event(event: MutableMapping[str, Any], *, old_name: bool) -> MutableMapping[str, Any]:
    """Return a log event as it is written and served: with its old fields, and with either of its names."""
    name = event["event"]
    if name in FIELDS:
        event = with_old_fields(name, event)
    return {**event, "event": _OLD_EVENTS[name]} if old_name and name in _OLD_EVENTS else event


def current_event_name(name: str) -> str:
    """Return the current name of a log event, given either."""
    return EVENTS.get(name, name)


# --- metrics ----------------------------------------------------------------------------------------------------


def with_old_metrics(families: Iterable[Metric]) -> Iterator[Metric]:
    """Yield the metric families, and the same values under their old names."""
    for family in families:
        yield _with_old_label_value(family, *LABEL_VALUES[family.name]) if family.name in LABEL_VALUES else family
        if family.name in _OLD_METRICS:
            yield _under_old_name(family, _OLD_METRICS[family.name])


def _with_old_label_value(family: Metric, label: str, old: str, new: str) -> Metric:
    both = copy.copy(family)
    both.documentation = f"{family.documentation} The value {old} is deprecated and repeats {new}."
    both.samples = family.samples + [
        each._replace(labels={**each.labels, label: old}) for each in family.samples if each.labels[label] == new
    ]
    return both


def _under_old_name(family: Metric, name: str) -> Metric:
    old = copy.copy(family)
    old.name = name
    old.documentation = f"Deprecated: use {family.name}{'_total' if family.type == 'counter' else ''}."
    old.samples = [
        each._replace(name=each.name.replace(family.name, name), labels=_old_labels(each.labels))
        for each in family.samples
    ]
    return old


def _old_labels(labels: dict[str, str]) -> dict[str, str]:
    if "trigger" not in labels:
        return labels
    return {"by": "look" if labels["trigger"] == "poll" else labels["trigger"]}
