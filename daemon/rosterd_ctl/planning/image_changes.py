"""The images that a release exchanges, and those among them that go back in time. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from rosterd_ctl.project.model import Image, Service
from rosterd_ctl.remote.running import HostState
from rosterd_ctl.state.history import History


@dataclass(frozen=True, slots=True)
class ImageChange:
    """`before` has no name unless rosterctl has released it."""

    service: str
    before: Image
    after: Image

    @property
    def is_downgrade(self) -> bool:
        """True if the image is older than the one that it replaces.

        Dates say nothing across names, nor of a build, which may come from the cache.
        """
        if self.after.is_built or self.before.name not in ("", self.after.name):
            return False
        return bool(self.after.date) and self.after.date < self.before.date


def image_changes(services: Sequence[Service], hosts: Sequence[HostState], history: History) -> list[ImageChange]:
    """Return a change for each image that these services have last run, and will no longer run."""
    dates = {fingerprint: date for host in hosts for fingerprint, date in host.image_dates.items() if date}
    changes = []
    for service in services:
        released = (release.services.get(service.name) for release in history.releases)
        known = {version.image.fingerprint: version.image for version in released if version}
        for fingerprint in _last_run(service.name, hosts, history):
            if fingerprint != service.image.fingerprint:
                before = replace(known.get(fingerprint, Image("", fingerprint)), date=dates.get(fingerprint, ""))
                changes.append(ImageChange(service.name, before, service.image))
    return changes


def format_changes(changes: Sequence[ImageChange]) -> Iterator[str]:
    """Yield the lines for the plan. Services with the same change share a line."""
    services: dict[str, list[str]] = {}
    for change in changes:
        services.setdefault(f"{_title(change.before)} -> {_title(change.after)}", []).append(change.service)
    for exchange, names in services.items():
        yield f"image of {', '.join(names)}: {exchange}"


def _title(image: Image) -> str:
    """Return how the plan names an image.

    Services that share a build have a name each for it, which would only repeat the line.
    """
    title = str(image) if image.name and not image.is_built else image.fingerprint[:8]
    return f"{title} ({image.date[:10]})" if image.date else title


def _last_run(service: str, hosts: Sequence[HostState], history: History) -> list[str]:
    """Return the fingerprint of each image of a service, also if its containers are gone."""
    in_use = [host.fingerprints.get(container.image_id) for host in hosts for container in host.present(service)]
    if not any(in_use):
        in_use = [host.data_images.get(service) for host in hosts]
    if not any(in_use) and service in history.services:
        in_use = [history.services[service].image.fingerprint]
    return list(dict.fromkeys(filter(None, in_use)))
