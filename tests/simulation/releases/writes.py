"""Each acknowledged write, and the laws about it. A write is a row in a file of a volume or a folder.

1. A write stays where its project's running service finds it.
2. It is lost only if the command has said so, and the person has agreed. Nobody agrees to lose an external volume.
3. What a restore takes back lies in a snapshot, until a command says that it deletes that one.
4. What a kept upgrade has dropped lies in a snapshot, until two more releases are kept. Undone ones do not count.
5. No write reaches another project, unless a person has agreed to share that very volume.
6. A move that is given up leaves the new host's writes behind only after a question, and deletes none.
"""

import re
from dataclasses import dataclass
from functools import cache
from itertools import count

from rosterd_ctl.remote.running import RELEASE, project_folder
from rosterd_node.lock.protocol import HISTORY
from rosterd_node.lock.snapshots import FOLDER
from tests.simulation.releases.connection import Machine

ROWS = "rows"
PROTECTED_RELEASES = 2
"""An upgrade's snapshot outlasts so many kept releases, counting its own."""


def rows_in(folder):
    try:
        return set((folder / ROWS).read_text().split())
    except FileNotFoundError:
        return set()


def snapshots_of(world, project):
    """Return the rows in each snapshot, by its number. A project has them on one host."""
    found = {}
    for machine in world.machines.values():
        for copy in machine.docker.path_of(_snapshot_folder(project)).glob("[0-9]*/0"):
            found[int(copy.parent.name)] = rows_in(copy)
    return found


def _is_on(machine, project):
    """What `down --volumes` has left is nobody's data."""
    return machine.docker.has(f"{project_folder(project)}/{HISTORY}")


def _snapshot_folder(project):
    return f"{project_folder(project)}/{FOLDER}"


@dataclass
class Write:
    """A write that `is_set_aside` has to be in a snapshot. `upgrade` is the release that has dropped it, if any."""

    project: str
    service: str
    target: str
    machine: Machine
    source: str
    is_set_aside: bool = False
    upgrade: int | None = None


class Agreement:
    """What a command has announced. The person agrees to all of it, but relies on the file's `external`."""

    def __init__(self, source, output, snapshots_before):
        self._project, self._external = source.name, source.external.volumes
        questions = "\n".join(re.findall(r"(?m)^attention: .*", output))
        self._deleted = re.findall(r"(?m)^(\S+) +(?:volume|path) +(\S+) +delete$", output) if questions else []
        self._in_deleted_snapshots = set()
        for number in re.findall(r"snapshot (\d+)\b.* is deleted", questions):
            self._in_deleted_snapshots |= snapshots_before[int(number)]
        self._restore = re.search(r"snapshot (\d+) .* all later writes to (\S+) on", questions)
        self._restored = snapshots_before[int(self._restore[1])] if self._restore else set()
        self._returns = dict(re.findall(r"(\S+) returns to its data on (\w+)", questions))

    def leaves_behind(self, write):
        return self._returns.get(write.service, write.machine.name) != write.machine.name

    def takes_back(self, row, write):
        is_named = self._restore and (write.project, write.source) == (self._project, self._restore[2])
        return is_named and row not in self._restored

    def deletes(self, row, write):
        if write.project != self._project:
            return False
        if write.is_set_aside:
            return row in self._in_deleted_snapshots or self._lists(write.machine, _snapshot_folder(write.project))
        return write.source not in self._external and self._lists(write.machine, write.source)

    def _lists(self, machine, place):
        return any(host == machine.name and f"{place}/".startswith(f"{name}/") for host, name in self._deleted)


class Writes:
    def __init__(self, world):
        self._world, self._owed, self._numbers = world, {}, count(1)
        self._shared, self._strays = set(), []

    def __len__(self):
        return len(self._owed)

    def add(self, project, machine, container, target):
        """Store and acknowledge a write of a project, in the container to which it has been led."""
        source, _ = container.mounts[target]
        row = f"{project}/{next(self._numbers)}"
        with (machine.docker.path_of(source) / ROWS).open("a+") as file:
            file.seek(0)
            owner = file.readline().partition("/")[0] or project
            file.write(f"{row}\n")
        self._owed[row] = Write(project, container.service, target, machine, source)
        if container.project != project:
            self._strays.append(f"the write {row} has reached {container.name}")
        elif owner != project and _is_on(machine, owner) and source not in self._shared_volumes():
            self._strays.append(f"the write {row} has reached {source}, which has the data of {owner}")

    def give_up(self, rows):
        """Forget the rows that a person's own migration has deleted."""
        for row in rows:
            self._owed.pop(row, None)

    def follow(self, service, machine):
        """Note that a service has moved for good, so that its writes have to be on this host."""
        for write in self._owed.values():
            if write.service == service:
                write.machine = machine

    def convert(self, rows, site):
        """Note that a site has dropped these rows at its start. Only its own release promises a snapshot."""
        release, number = self._world.history(site.project).unfinished, int(site.labels[RELEASE])
        in_place = [row for row in rows if row in self._owed and not self._owed[row].is_set_aside]
        if release is None or release.number != number or release.is_restart:
            self.give_up(in_place)
            return
        for row in in_place:
            self._owed[row].is_set_aside, self._owed[row].upgrade = True, number

    def _shared_volumes(self):
        self._shared.update(
            re.findall(r"(?m)^attention: .* writes (\S+) .*another project", self._world.command.output)
        )
        return self._shared

    def check(self, agreement):
        """Raise AssertionError if a law is broken. The hosts have to be at rest."""

        @cache
        def stored(machine, source):
            return rows_in(machine.docker.path_of(source)) if machine.docker.has(source) else set()

        @cache
        def in_snapshots(project):
            return set().union(*snapshots_of(self._world, project).values())

        self._shared_volumes()
        assert not self._strays, self._strays[0]
        is_protected, readers = cache(self._is_protected), cache(self._readers)
        for row, write in list(self._owed.items()):
            if row in stored(write.machine, write.source):
                write.is_set_aside, write.upgrade = False, None
                if agreement.leaves_behind(write):
                    del self._owed[row]
                    continue
                for name, machine, source in readers(write.project, write.service, write.target):
                    assert row in stored(machine, source), f"{name} runs without the write {row} in {write.source}"
            elif agreement.deletes(row, write) or (write.upgrade and not is_protected(write.project, write.upgrade)):
                del self._owed[row]
            else:
                assert write.is_set_aside or agreement.takes_back(row, write), f"{write.source} has lost {row}"
                assert row in in_snapshots(write.project), f"the last copy of the write {row} is gone"
                write.is_set_aside = True

    def _readers(self, project, service, target):
        """Return the name, the host and the data of each running container of a service."""
        found = []
        for machine in self._world.machines.values():
            own = [container for container in machine.docker.running(service) if container.project == project]
            found += [(container.name, machine, container.mounts[target][0]) for container in own]
        return found

    def _is_protected(self, project, upgrade):
        since = self._world.history(project).releases[upgrade - 1 :]
        if not since or not (since[0].is_live or since[0].outcome.is_open):
            return False
        return sum(release.is_live and not release.is_restart for release in since) <= PROTECTED_RELEASES
