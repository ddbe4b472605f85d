"""The table of what `rosterd check` finds. Pure.

The ids are public for good. `tools/reference/findings.toml` has their meanings, for the manual.
"""

from enum import Enum


class Level(Enum):
    """The weight of a finding, from the gravest down. The values are the manual's words."""

    ERROR = "error"
    HARM = "error if new"
    OBSTACLE = "warning; error with `--strict`"
    WARNING = "warning"
    NOTE = "note"


ERROR, HARM, OBSTACLE, WARNING, NOTE = Level


class Kind(Enum):
    """A row has the id, the level, and the place in `docs/reference`.

    Never raise a released row above `HARM`: upgrades depend on the exit code.
    """

    # Errors
    INVALID_SETTINGS = "invalid-settings", ERROR, "settings.md"
    INVALID_TEMPLATE = "invalid-template", ERROR, "templates.md#rules"
    HAPROXY_REFUSES = "haproxy-refuses", ERROR, "templates.md#how-an-edit-is-applied"
    HAPROXY_UNUSABLE = "haproxy-unusable", ERROR
    STATE_FORMAT = "state-format", ERROR
    CHECK_FAILED = "check-failed", ERROR

    # The start on this machine
    CANNOT_START = "cannot-start", OBSTACLE
    MISSING_ADDRESS = "missing-address", OBSTACLE
    PORT_TAKEN = "port-taken", OBSTACLE
    PORT_SHARED = "port-shared", WARNING
    CLOSED_CHECK_PORT = "closed-check-port", WARNING, "../setups/shared-address.md"
    LOST_LOG = "lost-log", HARM
    USESRC_FAILS = "usesrc-fails", HARM
    STALE_MOUNT = "stale-mount", WARNING

    # Servers and their traffic
    REPEATED_WRITE = "repeated-write", WARNING
    SECOND_WRITER = "second-writer", WARNING
    JOIN_EMPTIES_TABLE = "join-empties-table", WARNING
    NO_HEALTH_CHECK = "no-health-check", WARNING
    UNEQUAL_WEIGHTS = "unequal-weights", HARM, "traffic.md#weights"
    DIFFERENT_OPTIONS = "different-options", WARNING
    DIFFERENT_PORT = "different-port", WARNING
    FIXED_USE_SERVER = "fixed-use-server", WARNING
    SERVER_HOST_NAME = "server-host-name", WARNING, "templates.md#servers-by-host-name"
    TAG_WITHOUT_DEFAULT = "tag-without-default", HARM, "templates.md#tags-of-members"
    MISSING_COOKIE = "missing-cookie", WARNING
    DRAIN_CUTS_REQUESTS = "drain-cuts-requests", WARNING, "../guide/servers.md#sticky-clients"
    LEAVE_FAILS_REQUESTS = "leave-fails-requests", WARNING, "../guide/servers.md#sticky-clients"
    STATIC_WEIGHTS = "static-weights", WARNING, "templates.md#balancing-by-a-hash"
    UNSTABLE_HASH = "unstable-hash", WARNING, "templates.md#balancing-by-a-hash"
    JOIN_RELOADS = "join-reloads", WARNING, "limits.md#options-of-a-server"
    JOIN_FAILS = "join-fails", WARNING
    NO_CONNECTION_REUSE = "no-connection-reuse", WARNING

    # Other lines of the template
    OWN_STATE_FILE = "own-state-file", WARNING, "../guide/servers.md#what-a-reload-keeps"
    OWN_DESCRIPTION = "own-description", WARNING
    JSON_LOG_REPLACED = "json-log-replaced", WARNING, "templates.md#the-json-access-log"
    IGNORED_LINE = "ignored-line", WARNING, "templates.md#blocks"
    OUTDATED_ROUTE_TEST = "outdated-route-test", WARNING, "templates.md#blocks"
    HAPROXY_WARNING = "haproxy-warning", WARNING

    # Settings
    IGNORED_SETTING = "ignored-setting", WARNING, "templates.md#change-a-shipped-line"
    OVERRIDDEN_SETTING = "overridden-setting", WARNING, "settings.md#files-and-variables"
    IGNORED_VARIABLE = "ignored-variable", WARNING
    DEPRECATED_NAME = "deprecated-name", WARNING, "../project/upgrade-notes.md#renamed"
    DOUBTFUL_VALUE = "doubtful-value", WARNING
    AMBIGUOUS_PORT = "ambiguous-port", WARNING
    MAINTENANCE_HEADERS = "maintenance-headers", WARNING
    MISREAD_RECEIVER = "misread-receiver", WARNING
    OPEN_GOSSIP = "open-gossip", WARNING
    OPEN_PEERS = "open-peers", WARNING
    MISSING_CERTIFICATE = "missing-certificate", WARNING, "certificates.md"
    EXPIRING_CERTIFICATE = "expiring-certificate", WARNING, "certificates.md"

    # Notes
    MISSING_SECRET = "missing-secret", NOTE
    CONTRADICTED_SETTING = "contradicted-setting", NOTE
    SLOW_RENDER = "slow-render", NOTE, "templates.md#text-that-depends-on-which-servers-there-are"
    MOVING_SLOTS = "moving-slots", NOTE, "templates.md#servers-by-host-name"
    IDLE_WITHOUT_TIMEOUT = "idle-without-timeout", NOTE
    UNCHECKED_MEMBERS = "unchecked-members", NOTE
    RELOAD_EMPTIES_TABLE = "reload-empties-table", NOTE

    def __init__(self, public_id: str, level: Level, page: str = "") -> None:
        self.id = public_id
        self.level = level
        self.page = page
