"""A project whose Postgres is renamed, with a count of the rows that it has committed."""

import json
import re

from testbed.containers.hosts import Host
from testbed.polling import until
from tests.e2e.laptop import Checkout, Laptop
from tests.e2e.readme import containers

DATA = "/var/lib/postgresql/data"
ROWS = 20
_IS_READY = "pg_isready -h 127.0.0.1"


def postgres(volume: str = "db", target: str = DATA) -> dict[str, object]:
    return {
        "image": "postgres:17",
        "environment": {"POSTGRES_PASSWORD": "secret", "PGDATA": target},
        "volumes": [f"{volume}:{target}"],
        "tmpfs": [] if target == DATA else [DATA],  # in place of the image's volume
        "healthcheck": {"test": _IS_READY, "interval": "1s", "retries": 120},
        "restart": "always",
        "x-rosterd": {"kind": "data"},
    }


class Ledger(Checkout):
    """It runs on `host`, which the laptop reaches as web1."""

    def __init__(self, host: Host, laptop: Laptop, name: str) -> None:
        super().__init__(laptop, laptop.home / name)
        self._host, self._name, self.committed = host, name, 0

    def define(self, database: str, migration: str = "true", target: str = DATA, **others: object) -> None:
        """Write the Compose file, in which the database has this name."""
        migrate = {
            "image": "postgres:17",
            "entrypoint": [migration],
            "depends_on": {database: {"condition": "service_healthy"}},
            "x-rosterd": {"kind": "migration"},
        }
        services = {database: postgres(target=target), "migrate": migrate, **others}
        volumes = {"db": {}, "old": {}, "uploads": {}}
        document = {"x-rosterd": {"hosts": ["ssh://web1"]}, "services": services, "volumes": volumes}
        self.write("compose.yaml", json.dumps({"name": self._name, **document}))

    def undo_rename(self) -> None:
        """Rename db to postgres in a release that fails. Each of the two commits rows."""
        self.define("db")
        self.run("deploy --yes")
        self.commit_rows("db")
        self.define("postgres", migration="false")
        assert "is undone" in self.run_as_advised("deploy --yes", 1)
        self.commit_rows("postgres")

    def run_as_advised(self, arguments: str, exit_code: int = 0) -> str:
        """Run a command that is refused, then the `docker stop` that it prints, and then the command again."""
        (stop,) = re.findall(r"`(docker [^`]* stop [^`]+)`", self.run(arguments, 2))
        self.paste(stop)
        return self.run(arguments, exit_code)

    def databases(self) -> list[str]:
        return [name for name in ("db", "postgres") if containers(self._host, self._name, name)]

    def commit_rows(self, database: str) -> None:
        self.sql(
            database, f"CREATE TABLE IF NOT EXISTS rows (); INSERT INTO rows SELECT FROM generate_series(1, {ROWS})"
        )
        self.committed += ROWS

    def require_all_rows_in(self, database: str) -> None:
        """It runs alone, has its restart policy, takes further rows, and has all that were ever committed."""
        self.commit_rows(database)
        assert self.databases() == [database]
        (container,) = containers(self._host, self._name, database)
        assert (
            self._host.docker("inspect", "--format={{.HostConfig.RestartPolicy.Name}}", container).strip() == "always"
        )
        found = int(self.sql(database, "SELECT count(*) FROM rows"))
        print(f"{database} has {found} of {self.committed} committed rows")  # noqa: T201
        assert found == self.committed

    def sql(self, database: str, statement: str) -> str:
        def ready() -> list[str]:
            running = containers(self._host, self._name, database)
            return [name for name in running if not self._host.attempt(f"docker exec {name} {_IS_READY}").returncode]

        (container,) = until(ready, "Postgres", 120, every_s=0.5)
        return self._host.docker("exec", container, "psql", "-U", "postgres", "-Atc", statement)
