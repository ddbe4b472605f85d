"""Lists the packages in a release, as CycloneDX JSON: those of the lock files, and those of a Debian system.

The same packages and time give the same text, so that two builds of a release can be compared.
"""

import re
import uuid
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from cyclonedx.model.bom import Bom
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.output.json import JsonV1Dot6
from packageurl import PackageURL
from packaging.requirements import Requirement

from compose.own_python import pins_of

DPKG_FORMAT: Final = "${Package} ${Version} ${Architecture}\n"
"""What `dpkg-query --show --showformat` prints for `debian_packages`."""


def locked_packages(lock: str) -> Iterator[PackageURL]:
    """Return the packages that a lock file names for a machine such as this one."""
    for pin in re.findall(r"^[a-z0-9].+?(?= \\$)", lock, re.MULTILINE):
        requirement = Requirement(pin)
        if requirement.marker is None or requirement.marker.evaluate():
            (specifier,) = requirement.specifier
            yield PackageURL("pypi", None, requirement.name, specifier.version)


def conda_packages(lock: str, machine: str) -> Iterator[PackageURL]:
    """Return Python and the libraries that come with it."""
    for pin in pins_of(lock, machine):
        yield PackageURL("conda", None, pin.name, pin.version, {"channel": "conda-forge"})


def debian_packages(listing: str) -> Iterator[PackageURL]:
    """Return the packages of a Debian system, from what dpkg-query prints for `DPKG_FORMAT`."""
    for line in listing.splitlines():
        name, version, architecture = line.split()
        yield PackageURL("deb", "debian", name, version, {"arch": architecture})


def bill_of_materials(product: PackageURL, kind: ComponentType, packages: Iterable[PackageURL], epoch: int) -> str:
    """Return the list of the packages in a product, as CycloneDX JSON."""
    parts = sorted(set(packages), key=str)
    whole = _component(product, kind)
    # The default number is a random one.
    number = uuid.uuid5(uuid.NAMESPACE_URL, "\n".join(map(str, (product, epoch, *parts))))
    bom = Bom(serial_number=number, components=[_component(part, ComponentType.LIBRARY) for part in parts])
    bom.metadata.component = whole
    bom.metadata.timestamp = datetime.fromtimestamp(epoch, UTC)
    bom.register_dependency(whole, bom.components)
    return JsonV1Dot6(bom).output_as_string(indent=2) + "\n"


def _component(package: PackageURL, kind: ComponentType) -> Component:
    return Component(name=package.name, version=package.version, type=kind, purl=package, bom_ref=str(package))
