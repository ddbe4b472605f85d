"""From a container's labels to its member's tags: `rosterd.KEY` is the tag `KEY`. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rosterd_node import declaration
from rosterd_node.tags import (
    HEALTH,
    KEY,
    KEY_RULE,
    NAME,
    PORT_SOURCE,
    REGISTRAR,
    UNHEALTHY,
    VALUE,
    VALUE_RULE,
    TagError,
    canonical,
    expected,
    quoted,
    require_room,
    switch,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rosterd_node.registrar.containers import Container

PREFIX = "rosterd."


class LabelError(Exception):
    """A label is not valid. The text has the remedy."""


def labels_of(container: Container) -> dict[str, str]:
    """Return a container's labels of rosterd without their prefix; none if it is not meant to be a member."""
    labels = {
        key.removeprefix(PREFIX): value.strip() for key, value in container.labels.items() if key.startswith(PREFIX)
    }
    return {} if container.is_one_off or switch(labels.get("enable", "true")) is False else labels


def role_of(container: Container) -> str:
    """Return the label's role, or else Compose's project and service, or else the container's name."""
    default = f"{container.project}-{container.service}" if container.project else container.name
    return labels_of(container).get("role", default)


def takes_exposed_port(container: Container) -> bool:
    """Return whether the image decides the port. With a role and no route, the port is that of the settings."""
    labels = labels_of(container)
    return bool(labels) and "port" not in labels and ("role" not in labels or declaration.declares(labels))


def tags_of(container: Container, exposed: Sequence[int] = ()) -> dict[str, str]:
    """Return the tags of a container's member; none if it is not meant to be one.

    A declaration that is not valid is passed on: each balancer decides about it, and `rosterd explain` has the reason.

    Raises:
        LabelError: a label is not valid.
    """
    tags = {key: _value(key, value) for key, value in labels_of(container).items()}
    if not tags:
        return {}
    role = role_of(container)
    if "role" not in tags and not NAME.fullmatch(role):
        raise LabelError(f"the default role {quoted(role)} is too long, or no name: set one, as in {PREFIX}role=shop")
    if takes_exposed_port(container) and len(exposed) == 1:
        tags |= {"port": str(exposed[0]), PORT_SOURCE: "image"}
    tags |= {"role": role, "node": container.name, REGISTRAR: container.mark}
    try:
        require_room(tags | {HEALTH: UNHEALTHY} if container.health else tags)
    except TagError as error:
        raise LabelError(f"labels '{PREFIX}*': {error}") from None
    return tags


def _value(key: str, value: str) -> str:
    valid = canonical(key, value)
    if not KEY.fullmatch(key):
        remedy = f"use a name of {KEY_RULE}"
    elif key == "node" or key.partition(".")[0] == REGISTRAR:
        remedy = "remove it; the registrar sets this tag"
    elif key == "enable" and switch(value) is None:
        remedy = "use true or false"
    elif valid is None:
        remedy = f"use {expected(key)}"
    elif key in declaration.TAGS and value.isprintable():
        return value
    elif not VALUE.fullmatch(valid):
        remedy = f"use {VALUE_RULE}"
    else:
        return valid
    raise LabelError(f"label {quoted(PREFIX + key)} with the value {quoted(value)}: {remedy}")
