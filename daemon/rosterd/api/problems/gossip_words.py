"""The sentences about a machine's Serf agent that the problems and `rosterd explain` share."""

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rosterd.api import schema

RESTORE_TAGS: Final = (
    "Serf erases the tags in a `tags_file` at SIGHUP, which a reload of its agent sends; "
    "set them again on that machine, with `serf tags -set` or `rosterd-node join`"
)


def restore_gossip(silent: schema.SilentNodes) -> str:
    ports = " and ".join(map(str, silent["ports"]))
    return f"open port {ports} for TCP and UDP in both directions, and see that each Serf agent runs"
