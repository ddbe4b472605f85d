"""What can happen to three machines, and the histories that are made of it."""

import random
from dataclasses import dataclass
from itertools import combinations, product

from tests.histories.sections import FILES

MACHINES = "web1", "web2", "web3"

TAKE_OUT = "drain", "disable", "maint-local", "tag", "agent"
"""Two commands on HAProxy's socket, `rosterd maint --local`, the tag `state=drain`, and an agent check's `maint`."""
GO = "leave", "crash", "lose"
"""`lose`: gossip loses the machine, while its application serves."""
FOLLOW = "enable", "ready-local", "return", "forget"
BETWEEN = "restart", "edit", "quiet"
"""A restart of the daemon, an edit that reloads, and the time of the longest hold."""

DIMENSIONS = ("", *TAKE_OUT), GO, ("one", "most", "all"), ("", *FOLLOW), ("", *BETWEEN)


@dataclass(frozen=True)
class Step:
    """Besides the kinds above, there is `put-back`, which ends whatever keeps machines out."""

    kind: str
    machines: tuple[str, ...] = ()

    def __str__(self):
        return " ".join((self.kind, *self.machines))


ENDING = Step("quiet"), Step("return", MACHINES), Step("put-back", MACHINES)


@dataclass(frozen=True)
class History:
    name: str
    file: str
    steps: tuple[Step, ...]

    def __str__(self):
        return f"{self.file}:{self.name}"

    @property
    def has_agent(self):
        return any(step.kind == "agent" for step in self.steps)


def history(file, out, go, how_many, follow, between):
    """Return the history with one value of each dimension."""
    machines = MACHINES[: {"one": 1, "most": 2, "all": 3}[how_many]]
    groups = [(each,) for each in machines] if how_many == "all" else [machines]
    steps = (
        *(Step(out, group) for group in groups),
        *(Step(go, group) for group in groups),
        Step(between),
        Step(follow, machines),
        *ENDING,
    )
    name = ",".join(filter(None, (out, go, how_many, follow, between)))
    return History(name, file, tuple(step for step in steps if step.kind))


def all_pairs():
    """Return histories for each file, in which any two values of different dimensions meet."""
    rows = list(product(*DIMENSIONS))
    pairs = {row: set(combinations(enumerate(row), 2)) for row in rows}
    unmet = set().union(*pairs.values())
    chosen = []
    while unmet:
        chosen.append(max(rows, key=lambda row: len(pairs[row] & unmet)))
        unmet -= pairs[chosen[-1]]
    return [history(file, *row) for row in chosen for file in FILES]


def random_history(seed, length=9):
    """Return steps in any order, for any machines. A machine is taken out in only one way at a time."""
    rng = random.Random(seed)  # noqa: S311  no secret
    # An agent check that says `ready` undoes every other state.
    ways_out = ("agent",) if rng.random() < 0.2 else tuple(set(TAKE_OUT) - {"agent"})
    away, out, steps = set(), set(), []
    while len(steps) < length:
        alive = set(MACHINES) - away
        choices = [
            (sorted(ways_out), alive - out),
            (GO, alive),
            (FOLLOW, away),
            (("put-back",), alive & out),
            (BETWEEN, set(MACHINES)),
        ]
        kinds, candidates = rng.choice([each for each in choices if each[1]])
        kind = rng.choice(kinds)
        machines = tuple(sorted(rng.sample(sorted(candidates), rng.randint(1, min(2, len(candidates))))))
        steps.append(Step(kind) if kind in BETWEEN else Step(kind, machines))
        for names, added_by, removed_by in ((away, GO, "return"), (out, TAKE_OUT, "put-back")):
            if kind in added_by:
                names.update(machines)
            elif kind == removed_by:
                names.difference_update(machines)
    return History(f"seed-{seed}", rng.choice(sorted(FILES)), (*steps, *ENDING))


KNOWN_FAULTS = {
    "an away server keeps its sessions": history("runtime", "drain", "leave", "one", "enable", ""),
    "an away server is in a further loop": history("reloads", "disable", "leave", "one", "", ""),
    "an away server fails the clients of option persist": history("runtime", "disable", "crash", "one", "", ""),
    "an agent's maintenance keeps the guard on": history("runtime", "agent", "crash", "most", "", ""),
    "a tracked maintenance keeps the guard on": history("reloads", "disable", "crash", "most", "", ""),
    "ready --local removes held machines": history("runtime", "maint-local", "lose", "most", "ready-local", "quiet"),
    "a crashed machine without a check keeps its share": history("runtime", "", "crash", "one", "", "restart"),
    "a leave ends an agent's maintenance": history("runtime", "agent", "leave", "one", "", ""),
    "the last leaver strands the queue": history("runtime", "", "leave", "all", "", ""),
}
"""Other sets of pairs would miss some of these."""
