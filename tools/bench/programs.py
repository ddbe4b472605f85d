"""Programs that Debian's packages do not bring. They are fetched into `.programs/` when first needed."""

from testbed.programs.fetch import FOLDER, fetch
from testbed.programs.packages import FetchFailedError, run
from testbed.programs.versions import PROGRAMS
from tools.bench.contenders.contender import found
from tools.bench.time_limit import not_counted

_FETCH_S = 300.0


class Missing(Exception):
    """The machine lacks something that a run needs. The text has the remedy."""


def haproxy(version: str) -> str:
    """Return the path of this version of HAProxy."""
    try:
        with not_counted():
            return str(fetch(PROGRAMS["haproxy"], version))
    except FetchFailedError as error:
        raise Missing(str(error)) from error


def traefik() -> str:
    """Return the path of Traefik: the one in PATH, or else conda-forge's."""
    if in_path := found("traefik"):
        return in_path
    prefix = FOLDER / "traefik"
    path = prefix / "bin" / "traefik"
    if not path.exists():
        command = ["micromamba", "create", "--yes", "--quiet", "--prefix", str(prefix), "--channel", "conda-forge"]
        try:
            with not_counted():
                run([*command, "traefik"], _FETCH_S)
        except FetchFailedError as error:
            raise Missing(f"traefik is not in PATH, and micromamba did not install it: {error}") from error
    return str(path)


def caddy() -> str:
    """Return the path of Caddy."""
    if path := found("caddy"):
        return path
    raise Missing("caddy is not installed (compose/setup bench installs its package)")
