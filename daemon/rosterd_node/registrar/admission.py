"""Which containers a Docker host lists, and with which tags. No I/O, so that labels can be checked before a deploy."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING

from rosterd_node.hosts import listing
from rosterd_node.registrar import findings
from rosterd_node.registrar.labels import PREFIX, LabelError, labels_of, tags_from_labels
from rosterd_node.shared.tags import CONTAINER, PORT_SOURCE

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rosterd_node.registrar.containers import Container

IMAGE_LABEL = "org.rosterd.image"
RELEASE_LABEL = "org.rosterd.release"

_MAX_DESCRIPTION = 200


def objections(container: Container, exposed: Sequence[int]) -> list[str]:
    """Return why a host would refuse a container, or the balancers would close it, as far as no setting decides."""
    if not labels_of(container):
        return []
    found = [each.reason for each in findings.of_labels(container, exposed) if isinstance(each, findings.Closure)]
    try:
        listable_tags(container, exposed)
    except LabelError as error:
        found.append(str(error))
    if container.network_mode.partition(":")[0] in ("host", "none", "service", "container"):
        found.append(why_unreachable(container.network_mode))
    return found


def listable_tags(container: Container, exposed: Sequence[int]) -> dict[str, str]:
    """Return a container's tags. They need a port, since the host does not know the balancers' settings.

    Raises:
        LabelError: the container cannot be listed.
    """
    tags = tags_from_labels(container, exposed)
    if "port" not in tags:
        if len(exposed) != 1:
            ports = f"the ports {', '.join(map(str, exposed))}" if exposed else "no port"
            raise LabelError(f"its image exposes {ports}: add the label {PREFIX}port")
        tags |= {"port": str(exposed[0]), PORT_SOURCE: "image"}
    if problem := listing.problem_of(tags, room=listing.TAGS_OF_AGENT):
        raise LabelError(f"it {problem}: change its labels")
    room = listing.MAX_TAGS - listing.TAGS_OF_AGENT - len(tags)
    return tags | dict(islice(_description(container).items(), room))


def _description(container: Container) -> dict[str, str]:
    tags = {
        CONTAINER: container.id[:12],
        listing.COMPOSE: container.project and f"{container.project}/{container.service}",
        listing.SINCE: str(container.created_at),
        listing.IMAGE: container.labels.get(IMAGE_LABEL) or _short(container.image),
        listing.RELEASE: container.labels.get(RELEASE_LABEL, ""),
    }
    return {tag: value[:_MAX_DESCRIPTION] for tag, value in tags.items() if value and value.isprintable()}


def _short(image: str) -> str:
    name, _, digest = image.partition("sha256:")
    return name + digest[:12]


def why_unreachable(network_mode: str) -> str:
    """Return the message for a container without a bridge. Compose allows no `networks` beside `network_mode`."""
    match network_mode.partition(":")[0]:
        case "host":
            return (
                "it has `network_mode: host`: remove that line; or remove its labels, and give a service in the "
                'settings its hosts and static_servers = ["ADDRESS:PORT"], with the address of this host'
            )
        case "service" | "container":
            return (
                "it shares the network of another container, by `network_mode`: move its labels to that container, "
                f"with the port of this one in {PREFIX}port"
            )
        case "none":
            return "it has `network_mode: none`: remove that line"
        case _:
            return "it has no IPv4 address on a bridge network of this host: give it one, such as Compose's default"
