"""The table of a plan's checks. Pure.

The ids are public for good. `tools/reference/checks.toml` has their meanings, for the manual.
"""

from enum import Enum, StrEnum
from typing import Final


class Command(StrEnum):
    DEPLOY = "deploy"
    ROLLBACK = "rollback"
    RESTART = "restart"


class Level(Enum):
    """The weight of a finding, from the gravest down. The values are the manual's words."""

    REFUSE = "refuses"
    ASK_ALWAYS = "asks despite `--yes`"
    ASK = "asks"
    WARN = "warns"
    NOTE = "notes"
    NOTE_ONCE = "notes once"


REFUSE, ASK_ALWAYS, ASK, WARN, NOTE, NOTE_ONCE = Level
QUESTIONS: Final = (ASK_ALWAYS, ASK)
NOTES: Final = (NOTE, NOTE_ONCE)

_MOUNTS: Final = "deploys.md#mounts"
_FILES: Final = "deploys.md#files-outside-the-volumes"
_LATE_VOLUME: Final = "deploys.md#a-late-volume"
_MOVES: Final = "deploys.md#copying-data"
_SNAPSHOTS: Final = "projects.md#snapshots"
_OTHER_HOSTS: Final = "projects.md#services-on-other-hosts"
_NETWORKS: Final = "projects.md#shared-networks"
_VARIABLES: Final = "projects.md#variables"
_GUESS: Final = "projects.md#without-the-list"
_LIST: Final = "projects.md#changing-the-list"
_APPS: Final = "projects.md#apps-and-proxies"
_JOBS: Final = "projects.md#init-jobs"
_COMPOSE: Final = "projects.md#differences-from-plain-compose"
_OLDER: Final = "deploys.md#an-older-image-or-checkout"
_RENAMES: Final = "../guide/data.md#rename-a-worker-or-a-backup"
_BUILDS: Final = "deploys.md#builds"


class Check(Enum):
    """A row has the id, the levels in a deploy, a rollback and a restart, and the place in `docs/reference`.

    A check without a level does not apply to that command. Each question stops a script, so ask only where data or
    a protection would be lost. A rollback must not be refused for what has run before.
    """

    # Storage
    MISSING_DATA = "missing-data", REFUSE, REFUSE, REFUSE, _MOUNTS
    CHANGED_MOUNT = "changed-mount", REFUSE, REFUSE, REFUSE, _MOUNTS
    CHANGED_VOLUME = "changed-volume", REFUSE, REFUSE, REFUSE
    MISSING_VOLUME = "missing-volume", REFUSE, REFUSE, REFUSE
    MISSING_PATH = "missing-path", REFUSE, REFUSE, REFUSE, _COMPOSE
    NEWER_DATA = "newer-data", None, REFUSE, None
    DROPPED_MOUNT = "dropped-mount", ASK, ASK, ASK, _MOUNTS
    FOREIGN_DATA = "foreign-data", ASK, ASK, ASK
    SHARED_DATA = "shared-data", ASK, ASK, ASK
    SQLITE_WAL = "sqlite-wal", ASK, ASK, ASK
    OPEN_COPY = "open-copy", ASK, WARN, None, "projects.md#owners-and-modes"
    HIDDEN_FILES = "hidden-files", WARN, None, None, _MOUNTS
    UNWRITABLE_PATH = "unwritable-path", WARN, WARN, WARN, _MOUNTS
    READABLE_FILE = "readable-file", NOTE_ONCE, NOTE_ONCE, None, "projects.md#owners-and-modes"
    PRIVATE_FILE = "private-file", NOTE_ONCE, NOTE_ONCE, None, "projects.md#owners-and-modes"
    HOME_PATH = "home-path", NOTE_ONCE, NOTE_ONCE, None, "projects.md#paths-of-your-machine"
    DATA_LOCATION = "data-location", NOTE_ONCE, NOTE_ONCE, None, _MOUNTS

    # Files outside the volumes
    COVERED_FILES = "covered-files", REFUSE, None, None, _LATE_VOLUME
    REPLACED_FILES = "replaced-files", ASK_ALWAYS, None, None, _LATE_VOLUME
    UNCOPIED_FILES = "uncopied-files", ASK_ALWAYS, None, None, _LATE_VOLUME
    UNFILLED_MOUNT = "unfilled-mount", WARN, None, None, _LATE_VOLUME
    LOST_FILES = "lost-files", ASK, ASK, ASK, _FILES
    UNCHECKED_FILES = "unchecked-files", ASK, None, ASK, _FILES
    START_FILES = "start-files", NOTE, NOTE, NOTE, _FILES
    SKIPPED_SEARCH = "skipped-search", NOTE, NOTE, NOTE, _FILES

    # Moves and snapshots
    BLOCKED_COPY = "blocked-copy", REFUSE, None, None, _MOVES
    ABANDONED_DATA = "abandoned-data", ASK, ASK, ASK, _MOVES
    ABANDONED_COPY = "abandoned-copy", ASK, ASK, None, _MOVES
    COPY_DATA = "copy-data", NOTE, NOTE, None, _MOVES
    BLOCKED_SNAPSHOT = "blocked-snapshot", REFUSE, REFUSE, REFUSE, _SNAPSHOTS
    NO_DATA_UNDO = "no-data-undo", NOTE_ONCE, NOTE_ONCE, None, _SNAPSHOTS

    # Routes
    BAD_LABEL = "bad-label", REFUSE, REFUSE, REFUSE, "labels.md"
    OVER_LIMIT = "over-limit", REFUSE, None, None, "limits.md"
    TAKEN_ROUTE = "taken-route", REFUSE, REFUSE, REFUSE
    UNAPPLIED_PROTECTION = "unapplied-protection", REFUSE, None, None, "projects.md#data-with-a-route"
    LOST_PROTECTION = "lost-protection", ASK, ASK, ASK
    SHARED_ROUTE = "shared-route", ASK, ASK, None, "daily-work.md#what-a-preview-shares-with-production"
    DOUBTFUL_LABEL = "doubtful-label", NOTE_ONCE, NOTE_ONCE, None, "labels.md"

    # Networks and ports
    TAKEN_PORT = "taken-port", REFUSE, REFUSE, REFUSE
    FOREIGN_ADDRESS = "foreign-address", REFUSE, None, None
    CHANGED_NETWORK = "changed-network", REFUSE, REFUSE, REFUSE
    MISSING_NETWORK = "missing-network", REFUSE, REFUSE, REFUSE
    UNREACHABLE_SERVICE = "unreachable-service", REFUSE, REFUSE, REFUSE, _OTHER_HOSTS
    NAME_CLASH = "name-clash", REFUSE, WARN, WARN, _NETWORKS
    OPEN_PORT = "open-port", WARN, WARN, WARN
    MOVED_ADDRESS = "moved-address", WARN, None, None
    UNREACHABLE_APP = "unreachable-app", WARN, WARN, WARN, _OTHER_HOSTS
    SHARED_NAME = "shared-name", WARN, WARN, WARN, _NETWORKS
    UNREACHABLE_PEER = "unreachable-peer", NOTE_ONCE, NOTE_ONCE, None, _OTHER_HOSTS
    UNUSED_SHARED_NAME = "unused-shared-name", NOTE_ONCE, NOTE_ONCE, NOTE_ONCE, _NETWORKS

    # Variables
    LOST_VARIABLE = "lost-variable", REFUSE, None, REFUSE, _VARIABLES
    VARIABLES = "variables", ASK, ASK, ASK, _VARIABLES
    SECRETS = "secrets", ASK, ASK, ASK
    DATA_VARIABLES = "data-variables", WARN, None, None, "../guide/data.md#change-a-password"
    PROJECT_NAME = "project-name", WARN, None, None, _VARIABLES
    UNSET_VARIABLES = "unset-variables", NOTE_ONCE, NOTE_ONCE, None, _VARIABLES
    CLIENT_PROXY = "client-proxy", NOTE_ONCE, NOTE_ONCE, None, _COMPOSE

    # Roles
    HALF_RELEASE = "half-release", ASK, None, None, _GUESS
    INHERITED_KIND = "inherited-kind", ASK, None, None, _APPS
    UNRELEASED_APP = "unreleased-app", ASK, None, None, _GUESS
    GUESSED_DATA = "guessed-data", WARN, None, None, _GUESS
    UNLISTED_DATA = "unlisted-data", WARN, None, None, _LIST
    APP_ON_EACH_HOST = "app-on-each-host", WARN, None, None, _APPS
    POSSIBLE_STORE = "possible-store", WARN, WARN, None, _GUESS
    KEPT_IMAGE = "kept-image", None, WARN, None, _LIST
    REPEATED_JOB = "repeated-job", None, WARN, None, _JOBS
    NEWER_FILES = "newer-files", None, NOTE, None
    GUESSED_KIND = "guessed-kind", NOTE_ONCE, NOTE_ONCE, None, _GUESS
    UNDECLARED_JOB = "undeclared-job", NOTE_ONCE, None, None, _JOBS
    UNHELD_REQUESTS = "unheld-requests", NOTE_ONCE, None, None, _APPS

    # Images
    OLDER_IMAGE = "older-image", ASK, None, ASK, _OLDER
    OLDER_CHECKOUT = "older-checkout", ASK, None, None, _OLDER
    EMPTY_BUILD_SECRET = "empty-build-secret", WARN, None, None, _BUILDS
    WRONG_PLATFORM = "wrong-platform", WARN, None, None, _BUILDS
    UNPULLED_IMAGE = "unpulled-image", NOTE_ONCE, None, None, "deploys.md#images"

    # Services and hosts
    UNSUPPORTED_KEY = "unsupported-key", REFUSE, REFUSE, REFUSE
    RENAMED_SERVICE = "renamed-service", REFUSE, REFUSE, REFUSE
    TAKEN_NAME = "taken-name", REFUSE, REFUSE, REFUSE
    ATTACHED_CONTAINER = "attached-container", REFUSE, REFUSE, REFUSE
    LEFT_OUT_SERVICE = "left-out-service", None, WARN, None, _RENAMES
    REMOVED_SERVICE = "removed-service", ASK, ASK, None
    REMOVED_HOST = "removed-host", ASK, ASK, ASK
    LOST_HOST = "lost-host", ASK, ASK, ASK, "hosts.md#retired-containers"
    MISPLACED_KEY = "misplaced-key", WARN, None, None, "projects.md#keys-that-have-no-effect"
    UNAPPLIED_EDIT = "unapplied-edit", None, None, WARN
    DRIFT = "drift", NOTE, NOTE, NOTE, "deploys.md#plain-compose"
    ENDED_DRAIN = "ended-drain", NOTE, NOTE, NOTE
    SKIPPED_MIGRATION = "skipped-migration", NOTE, WARN, None, _JOBS
    OTHER_PROFILE = "other-profile", NOTE_ONCE, None, None
    NO_RESTART_POLICY = "no-restart-policy", NOTE_ONCE, NOTE_ONCE, None
    UNUSED_HOST = "unused-host", NOTE_ONCE, NOTE_ONCE, None
    OLD_CONTAINER = "old-container", NOTE_ONCE, NOTE_ONCE, None

    def __init__(
        self, public_id: str, deploy: Level | None, rollback: Level | None, restart: Level | None, page: str = ""
    ) -> None:
        self.id = public_id
        self.page = page
        self._deploy = deploy
        self._rollback = rollback
        self._restart = restart

    @property
    def levels(self) -> dict[Command, Level | None]:
        return {Command.DEPLOY: self._deploy, Command.ROLLBACK: self._rollback, Command.RESTART: self._restart}

    @property
    def is_question(self) -> bool:
        return any(level in QUESTIONS for level in self.levels.values())

    @property
    def is_warning(self) -> bool:
        """True if a command prints it as a warning, and none is stopped by it."""
        levels = set(self.levels.values())
        return WARN in levels and levels.isdisjoint((REFUSE, ASK_ALWAYS, ASK))


BY_ID: Final = {check.id: check for check in Check}

WITHOUT_STEPS: Final = {
    # The user has expected a change, and these say why there is none.
    Check.UNPULLED_IMAGE: NOTE,
    Check.HALF_RELEASE: ASK,
    # Retired containers are removed all the same.
    Check.LOST_FILES: ASK,
    Check.UNCHECKED_FILES: ASK,
}
"""The levels in a plan with nothing to do. Such a plan asks no other question."""
