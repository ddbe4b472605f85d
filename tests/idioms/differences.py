"""What a run records after each step, and how two runs differ. Pure."""

from dataclasses import dataclass

NOISE = {"failed requests": 4, "stray requests": 0, "connections without a request": 2, "reloads": 0, "renders": 4}
"""What a count may have beyond twice the oracle's."""


@dataclass(frozen=True)
class Record:
    sets: dict[str, set[str]]
    """Of machines, by what they have got."""
    counts: dict[str, int]

    def __str__(self):
        values = {name: " ".join(sorted(each)) for name, each in self.sets.items()} | self.counts
        return "; ".join(f"{name}: {value}" for name, value in values.items() if value)


def differences(oracle, tested):
    """Return a line for each difference between two runs, with the figures behind it. Each run has a record by step.

    A difference of sets that lasts has a line only for the step at which it begins.
    """
    found, lasting = {}, {}
    for step, old in oracle.items():
        new = tested[step]
        for name, before in old.sets.items():
            after = new.sets[name]
            change = " ".join(("+" if each in after else "-") + each for each in sorted(after ^ before))
            if change and change != lasting.get(name):
                found[f"{step}: {name}: {change}"] = f"{sorted(before)} to {sorted(after)}"
            lasting[name] = change
        for name, before in old.counts.items():
            after = new.counts[name]
            if after > before and after >= 2 * before + NOISE[name]:
                found[f"{step}: {name}: doubled"] = f"{before} to {after}"
    return found


def is_certain(line):
    """Return whether each run shows this difference. A count depends on the machine's pace."""
    _, name, change = line.split(": ")
    return name not in NOISE and change != "*"
