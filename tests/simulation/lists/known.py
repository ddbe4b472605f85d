"""Histories of faults that the daemon has had."""

from tests.simulation.lists.histories import DENY, PLANS, ROUTES, Step

ON_REAL_PROCESSES = {
    "entries outlast a crash and a foreign reload": [
        Step(0, ("tool", DENY, "10.0.0.3", "")),
        Step(0, ("tool", DENY, "10.0.0.1", None)),
        Step(0, ("tool", PLANS, "u", "2")),
        Step(5, ("kill_haproxy", 0.1)),
        Step(4, ("foreign_reload",)),
    ],
    "a file changes while the daemon is away": [
        Step(0, ("tool", ROUTES, "c", "2")),
        Step(0, ("edit", "429")),
        Step(2, ("kill_daemon", 1.0)),
        Step(0, ("rename", DENY, "10.0.0.1", None)),
        Step(0, ("recreate", PLANS, "w", "3", 0.3)),
        Step(2, ("spoil",)),
        Step(0, ("rewrite", ROUTES, "a", "3")),
    ],
    "an expiring ban does not lift a lasting one": [
        Step(0, ("tool", DENY, "10.0.0.1", "")),
        Step(0, ("tool", ROUTES, "c", "2")),
        Step(0, ("save", ROUTES, "rewrite")),
        Step(0, ("reload", "")),
        Step(5, ("tool", DENY, "10.0.0.1", None)),
        Step(0, ("tool", ROUTES, "a", None)),
    ],
}
KNOWN = ON_REAL_PROCESSES | {
    "a route waits for its deny list": [Step(11, ("together", ROUTES, 0.5))],
    "a failed download changes nothing": [Step(11, ("cut", DENY))],
    "a new worker has the bans at once": [Step(0, ("tool", DENY, "10.0.0.3", "")), Step(1, ("reload", ""))],
    "a foreign reload between two edits keeps no deleted address": [
        Step(0, ("rename", DENY, "10.0.0.3", "")),
        Step(0, ("foreign_reload",)),
        Step(0.001, ("rename", DENY, "10.0.0.3", None), "worker"),
    ],
    "a key that has just returned leaves the file": [
        Step(0, ("tool", DENY, "10.0.0.2", "")),
        Step(6, ("tool", DENY, "10.0.0.2", None)),
        Step(4, ("rename", DENY, "10.0.0.2", None)),
    ],
    "a reload finds half of a file that only grows": [
        Step(4, ("reload", "")),
        Step(0.05, ("in_two_steps", PLANS, "w", "1", 0.05, "closed")),
    ],
    "a lasting ban returns while its file is rejected": [
        Step(0, ("spoil",)),
        Step(6, ("tool", DENY, "10.0.0.2", "")),
        Step(6, ("tool", DENY, "10.0.0.2", None)),
    ],
    "a rejected content with a banned address does not end that ban": [
        Step(0, ("tool", DENY, "10.0.0.4", "")),
        Step(6, ("spoil",)),
        Step(11, ("rename", DENY, "10.0.0.3", "")),
    ],
    "a new version has the tool's latest entry": [
        Step(0, ("rename", PLANS, "u", None)),
        Step(8, ("rename", PLANS, "u", "1")),
        Step(0.5, ("tool", PLANS, "x", "3")),
    ],
    "a reload finds half of a file": [
        Step(0, ("reload", "")),
        Step(0.01, ("in_two_steps", PLANS, "u", "1", 0.05, "closed"), "reload"),
    ],
}
