"""How a release has ended, as a value. Pure."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from rosterd_ctl.apply.desired import DesiredService
from rosterd_ctl.apply.verify import Fault, Observation
from rosterd_ctl.state.history import Outcome


@dataclass(frozen=True, slots=True)
class EarlierData:
    """A snapshot with the data of a rollback's target. `url` is empty if the project has only one host."""

    site: str
    url: str
    snapshot: int


@dataclass(frozen=True, slots=True)
class Setbacks:
    """What has gone wrong while the operations were applied. A recovery knows none of it."""

    cause: str = ""
    """Why the release was undone."""
    is_interrupted: bool = False
    given_up: Mapping[str, str] = field(default_factory=dict)
    """The error of each service that the release has gone on without."""
    broken_sites: Mapping[str, str] = field(default_factory=dict)
    """For each site, or worker behind one, whose undo has not helped, why its old version no longer serves."""
    earlier_data: Sequence[EarlierData] = ()
    """Of the sites that have failed in a rollback, perhaps on data that is too new for them."""


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of a release, with all that its report needs."""

    outcome: Outcome
    has_passed: bool = False
    """Its own version is the desired one. That includes a failed version with no way back."""
    problems: Sequence[str] = ()
    """Why it is still unfinished."""
    setbacks: Setbacks = field(default_factory=Setbacks)
    failures: Sequence[str] = ()
    """What the ledger says of a failed version that is to run."""
    desired: Sequence[DesiredService] = ()
    observed: Observation | None = None
    """None if it is unfinished."""
    faults: Sequence[Fault] = ()
    """What the verification has found."""
    earlier_faults: Sequence[Fault] = ()
    """Those of the services that were down before. They have no effect on the outcome."""
    errors: Mapping[str, str] = field(default_factory=dict)
    """Why the convergence could not put a service right."""
    migrations: Sequence[Fault] = ()
    """Those that still run, each with the command that stops it."""
    moving: Sequence[str] = ()
    """The services whose move to another host can still be given up."""
    late_copies: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The places that have got the files of an old container, by service."""
