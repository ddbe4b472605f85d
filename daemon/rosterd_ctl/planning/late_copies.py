"""What `deploy --copy-data` copies into a late volume: a new mount over files that an app has stored. Pure."""

from collections.abc import Sequence
from copy import deepcopy
from dataclasses import dataclass

from rosterd_ctl.planning.moves import Place
from rosterd_ctl.project.model import Document
from rosterd_ctl.remote.running import Container


@dataclass(frozen=True, slots=True)
class LateCopy:
    """What a container has at `target`, on its way into the storage that its successor mounts there."""

    container: Container
    target: str
    destination: Place
    example: str = ""
    """One of its files. If none is known, the copy is made only if the stopped container has written there."""
    inner_mounts: tuple[str, ...] = ()
    """The targets below this one, whose content is left out."""
    image_folders: tuple[tuple[str, str], ...] = ()
    """The images that fill the volume if there is nothing to copy, each with its folder."""

    @property
    def is_file(self) -> bool:
        return self.example == self.target

    @property
    def service(self) -> str:
        return self.container.service

    def __str__(self) -> str:
        return f"{self.target} of {self.container.name} to {self.destination}"


def with_unfilled_volumes(document: Document, copies: Sequence[LateCopy]) -> Document:
    """Return a host's Compose file in which Docker does not fill the copies' volumes from an image.

    It would do so as it creates a container, which is before the old one stops.
    """
    names = {copy.destination.name for copy in copies}
    keys = {key for key, volume in document["volumes"].items() if volume["name"] in names}
    if not keys:
        return document
    document = deepcopy(document)
    for service in document["services"].values():
        for use in service["volumes"]:
            if use["type"] == "volume" and use.get("source") in keys:
                use["volume"] = use["volume"] | {"nocopy": True}
    return document
