"""What the containers do with their data: a site with uploads, its database, its migration, and jobs."""

from tests.simulation.releases.docker import Behaviour
from tests.simulation.releases.writes import ROWS, rows_in

DATABASE, UPLOADS = "/data", "/uploads"
SCHEMA = "schema"


class Apps:
    """`harmful` has the versions whose migration empties the database, and `schemas` each version's form of uploads.

    A site converts older uploads at its start, which drops their rows, and crashes on newer ones.
    """

    def __init__(self, world, writes, choose):
        self._world, self._writes, self._choose = world, writes, choose
        self.projects, self.harmful, self.schemas = [], set(), {}
        self.meant_migrations = set()
        """The versions whose migration the person means to run with the present command."""
        self._worked_at = None
        world.on_call = self._work_once_a_step
        for machine in world.machines.values():
            machine.docker.on_start = lambda container, machine=machine: self._start(machine, container)

    def work(self):
        """Let a visitor of each project write, and each job."""
        world = self._world
        for project in self.projects if world.web1.is_reachable else ():
            member = world.balancer.route(f"{project}/web", self._choose)
            if member and member.container.behaviour is Behaviour.RUNS:
                self._write(world.machines[member.host], member.container)
        for machine in world.machines.values():
            for container in machine.docker.running("web"):
                if container.is_one_off:
                    self._write(machine, container)

    def _work_once_a_step(self):
        world = self._world
        moment = world.command, world.command.steps, int(world.scheduler.now)
        if moment != self._worked_at:
            self._worked_at = moment
            self.work()

    def _write(self, machine, container):
        self._writes.add(container.project, machine, container, UPLOADS)
        if database := self._database_of(machine, container):
            self._writes.add(container.project, machine, database, DATABASE)
        for other in self._world.reachable:  # one that has moved is reached at its published port
            for database in other.docker.running("db") if other is not machine else ():
                if database.project == container.project:
                    self._writes.add(container.project, other, database, DATABASE)

    def _database_of(self, machine, container):
        found = machine.docker.resolve(container, "db")
        return self._choose(found) if found else None

    def _start(self, machine, container):
        if container.service == "migrate" and container.version in self.harmful:
            self._empty_database(machine, container)
        if container.service == "web" and not container.is_one_off:
            self._open_uploads(machine, container)

    def _empty_database(self, machine, migration):
        if database := self._database_of(machine, migration):
            rows = _empty(machine.docker.path_of(database.mounts[DATABASE][0]))
            if migration.version in self.meant_migrations and database.project == migration.project:
                self._writes.give_up(rows)

    def _open_uploads(self, machine, site):
        folder, own = machine.docker.path_of(site.mounts[UPLOADS][0]), self.schemas[site.version]
        found = int((folder / SCHEMA).read_text()) if (folder / SCHEMA).exists() else own
        if found > own:
            site.behaviour = Behaviour.CRASHES
            site.run(self._world.scheduler.now)
            return
        (folder / SCHEMA).write_text(str(own))
        if found < own:
            self._writes.convert(_empty(folder), site)


def _empty(folder):
    """Delete the rows in a folder, and return them."""
    rows = rows_in(folder)
    (folder / ROWS).write_text("")
    return rows
