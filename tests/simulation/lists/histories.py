"""The steps of a history, and a player that makes them on a simulated or a real balancer."""

import heapq
import random
import time
from collections import defaultdict
from functools import partial
from itertools import count
from traceback import format_exception
from typing import NamedTuple

from rosterd.system.settling import FileChange
from tests.simulation.lists.balancer import simulated_balancer
from tests.simulation.lists.laws import REST_S, UPSETS, Broken, broken_laws, unprotected_route

DENY, ROUTES, PLANS = "deny.acl", "routes.map", "plans.map"
RULES = """\
    http-request deny deny_status {status} if {{ hdr_ip(x-client) -f {folder}/deny.acl }}
    http-request set-header x-route %[hdr(host),map_str({folder}/routes.map)]
    http-request set-header x-plan %[path,map_end({folder}/plans.map)]
"""
"""In `plans.map` the order counts, so that most of its edits need a new version."""

KEYS = {DENY: [f"10.0.0.{number}" for number in range(1, 7)], ROUTES: list("abcdef"), PLANS: list("uvwxyz")}
"""Of each list: two keys that it begins with, two more, that of a feed, and that of a protected route."""
FEED, PROTECTED = 4, 5

_CUES = {"reload": ["reload", "worker"], "edit": ["check", "reload", "worker"], "tool": [], "outage": []}
_CUES |= dict.fromkeys(["kill_haproxy", "foreign_reload"], ("worker",))
"""What follows a step, if that is not a check and a write."""

CUE_WITHIN_S = 6.0
OUTAGE_S = 700.0


class Step(NamedTuple):
    """`does` names a method of `Player`, with its arguments. It comes after the next `cue`, if any, and the pause."""

    pause_s: float
    does: tuple
    cue: str = ""

    def __repr__(self):
        return f"Step({self.pause_s}, {self.does}{f', {self.cue!r}' if self.cue else ''})"


def history_of(seed, length=18):
    """Most steps are about one list and one key, so that they meet. Each seed has favourite kinds of steps."""
    rng = random.Random(seed)  # noqa: S311  no secret
    pick, steps = rng.choice, []
    usual_name, usual_key = pick([DENY, DENY, ROUTES, PLANS]), rng.randrange(FEED)
    favour = defaultdict(partial(pick, [0.1, 1, 1, 4]))
    in_files = {key for keys in KEYS.values() for key in keys[:2]}
    for _ in range(length):
        name = pick([usual_name] * 5 + list(KEYS))
        key = KEYS[name][pick([usual_key] * 3 + list(range(FEED)))]
        value = "" if name == DENY else pick("123")
        edit = name, key, pick([value, None, None, None]) if key in in_files else value
        choices = {
            ("rename", *edit): 3,
            ("rewrite", *edit): 2,
            ("in_two_steps", *edit, pick([0.05, 0.8, 3.0]), pick(["open", "closed"])): 2,
            ("append", name, key, value): 1,
            ("recreate", *edit, pick([0.001, 0.3, 12.0])): 1,
            ("cut", name): 1,
            ("spoil",): 1,
            ("feed", pick(list(KEYS)), pick(["rename", "rewrite", "append"]), pick([0.4, 1.0, 3.0])): 0.7,
            ("together", pick([DENY, ROUTES]), pick([0.0, 0.02, 0.5])): 1,
            ("tool", name, key, value): 7,
            ("tool", name, key, None): 4,
            ("save", name, pick(["rename", "rewrite"])): 2,
            ("edit", pick(["401", "429", "bogus", "403", "403"])): 2,
            ("reload", pick(["", "", "--if-changed", "--from-files"])): 3,
            ("foreign_reload",): 1.5,
            ("kill_daemon", pick([0.05, 0.05, 1.0, 5.0])): 2,
            ("kill_haproxy", pick([0.1, 1.0, 5.0])): 1.5,
            ("outage", pick(["daemon", "both"])): 0.3,
        }
        (does,) = rng.choices(list(choices), [weight * favour[each[0]] for each, weight in choices.items()])
        if does[1:4] == edit and does[0] != "tool":
            in_files = in_files - {key} if edit[2] is None else in_files | {key}
        cue = pick(["", "", *_CUES.get(steps[-1].does[0], ["check", "write", "write"])]) if steps else ""
        pauses = [0.0, 0.001, 0.003, 0.01, 0.04] if cue else [0.0, 0.05, 0.5, 1.5, 2.5, 4.0, 8.0, 12.0]
        steps.append(Step(REST_S + 1, does) if does[0] == "together" else Step(pick(pauses), does, cue))
    return steps


def _text(entries):
    return "".join(f"{key} {value}".rstrip() + "\n" for key, value in entries.items())


class Player:
    """`told` has each step with its time. Writers of one list take turns, and start from its last valid content."""

    def __init__(self, balancer):
        self._balancer, self._log, self.told = balancer, balancer.log, []
        self._contents = {name: dict.fromkeys(keys[:2], "" if name == DENY else "1") for name, keys in KEYS.items()}
        self._agenda, self._numbers, self._unfinished = [], count(), {}
        self._log.down.add("haproxy")
        for name, entries in self._contents.items():
            self._write(name, entries, "rename")
        self.edit("403")

    def play(self, steps):
        """Start the balancer, make the steps, and let all come to rest. Return the broken laws."""
        self._balancer.start_daemon()
        self._pass(2)  # the files are clearly older than HAProxy
        self._start_haproxy()
        self._pass(self._balancer.warm_up_s)
        for step in steps:
            if step.cue:
                self._pass(CUE_WITHIN_S, step.cue)
            self._pass(step.pause_s)
            self.told.append((time.monotonic(), repr(step)))
            getattr(self, step.does[0])(*step.does[1:])
        give_up_at = time.monotonic() + 60
        while self._agenda and time.monotonic() < give_up_at:
            self._pass(1)
        self._pass(REST_S + 3)
        events = self._log.events
        found = broken_laws(events, KEYS)
        found += unprotected_route(events, (ROUTES, KEYS[ROUTES][PROTECTED]), (DENY, KEYS[DENY][PROTECTED]))
        return sorted(found + [Broken(time.monotonic(), "3", "HAProxy does not start")] * bool(self._log.down))

    def _pass(self, seconds, cue=""):
        until = time.monotonic() + seconds
        while (now := time.monotonic()) < until:
            due_at = min(until, now + 1, *(at for at, *_ in self._agenda[:1]))
            self._balancer.sleep(max(0, due_at - now), cue)
            while self._agenda and self._agenda[0][0] <= time.monotonic():
                heapq.heappop(self._agenda)[2]()
            if served := self._served():
                self._log.look(served)
            if cue and self._balancer.is_cued:
                return

    def _later(self, seconds, work, *arguments):
        heapq.heappush(self._agenda, (time.monotonic() + seconds, next(self._numbers), partial(work, *arguments)))

    def _served(self):
        return {} if "haproxy" in self._log.down else self._balancer.served()

    # --- files ------------------------------------------------------------------------------------------------------

    def _write(self, name, entries, how, *, is_valid=True):
        """`how` is "rename", "rewrite", "append", or "open" for a rewrite whose writer has not finished."""
        path, text = self._balancer.directory / name, _text(entries)
        is_in_place = how != "rename" and path.exists()
        if how == "rename":
            path.with_suffix(".new").write_text(text)
            path.with_suffix(".new").replace(path)
            self._balancer.changed(path, FileChange.REPLACED)
        else:
            old = path.read_text() if is_in_place else ""
            is_appended = how == "append" and text.startswith(old)
            with path.open("a" if is_appended else "w") as file:
                file.write(text.removeprefix(old) if is_appended else text)
            changes = [FileChange.CREATED] * (not is_in_place) + [FileChange.WRITTEN] + [FileChange.CLOSED]
            self._balancer.changed(path, *(changes[:-1] if how == "open" else changes))
        if is_in_place and not entries:
            self._log.add("cut", name)
        else:
            self._log.add("file", name, value=dict(entries) if is_valid else None, before=self._served().get(name))

    def _edited(self, name, key, value, *, in_order=True):
        self._finish(name)
        entries = self._contents[name] | {key: value}
        keys = sorted(entries) if in_order else entries
        self._contents[name] = {key: entries[key] for key in keys if entries[key] is not None}
        return self._contents[name]

    def _finish(self, name):
        if name in self._unfinished:
            self._write(name, self._unfinished.pop(name), "append")

    def rename(self, name, key, value):
        self._write(name, self._edited(name, key, value), "rename")

    def rewrite(self, name, key, value):
        self._write(name, self._edited(name, key, value), "rewrite")

    def append(self, name, key, value):
        self._write(name, self._edited(name, key, value, in_order=False), "append")

    def in_two_steps(self, name, key, value, gap_s, file):
        entries = self._unfinished[name] = self._edited(name, key, value)
        self._write(name, dict(list(entries.items())[: len(entries) // 2]), "open" if file == "open" else "rewrite")
        self._later(gap_s, self._finish, name)

    def recreate(self, name, key, value, gap_s):
        self._unfinished[name] = self._edited(name, key, value)
        (self._balancer.directory / name).unlink()
        self._balancer.changed(self._balancer.directory / name, FileChange.GONE)
        self._log.add("file", name)
        self._later(gap_s, self._finish, name)

    def cut(self, name):
        self._finish(name)
        self._write(name, {}, "rewrite")

    def spoil(self):
        self._finish(DENY)
        self._write(DENY, {KEYS[DENY][3]: "", "<html>": ""}, "rename", is_valid=False)

    def feed(self, name, how, every_s, left_s=16.0):
        key = KEYS[name][FEED]
        getattr(self, how)(name, key, None if key in self._contents[name] else "" if name == DENY else "1")
        if left_s > 0:
            self._later(every_s, self.feed, name, how, every_s, left_s - every_s)

    def together(self, first, gap_s):
        """One commit adds or removes a route, and the entry that protects it. Only one in a calm time is judged."""
        is_added = KEYS[ROUTES][PROTECTED] not in self._contents[ROUTES]
        now, events = self._log.add("step"), self._log.events
        denials = [each.value for each in events if each.name == DENY and each.kind in ("file", "cut")]
        is_calm = not any(each.kind in UPSETS and each.at > now.at - REST_S for each in events) and not self._agenda
        if is_calm and denials[-1] is not None and is_added != (KEYS[DENY][PROTECTED] in denials[-1]):
            now.kind = "together"
        for name in sorted((DENY, ROUTES), key=lambda name: name != first):
            self.rename(name, KEYS[name][PROTECTED], None if not is_added else "" if name == DENY else "1")
            self._pass(gap_s if name == first else 0)

    def edit(self, status):
        """403 undoes all edits of the template, and "bogus" is rejected."""
        balancer = self._balancer
        text = balancer.outline.replace("<rules>", RULES.format(status=status, folder=balancer.directory))
        balancer.template.with_suffix(".new").write_text(text)
        balancer.template.with_suffix(".new").replace(balancer.template)
        balancer.changed(balancer.template, FileChange.REPLACED)
        self._log.add("edit")

    # --- the tool ---------------------------------------------------------------------------------------------------

    def tool(self, name, key, value):
        """Like fail2ban, it adds an address without a look. In a map it sets the key, or else adds it."""
        if served := self._served():
            target = f"{'acl' if name == DENY else 'map'} {self._balancer.directory / name} {key} {value or ''}".strip()
            verbs = ["del"] if value is None else ["add"] if name == DENY else ["set", "add"]
            if any(not self._balancer.ask(f"{verb} {target}").strip() for verb in verbs):
                self._log.add("tool", name, key, value, served[name].get(key))
                self._log.look(self._served())

    def save(self, name, how):
        if served := self._served():
            self._finish(name)
            self._contents[name] = dict(sorted(served[name].items()))
            self._write(name, self._contents[name], how)

    # --- processes --------------------------------------------------------------------------------------------------

    def reload(self, option):
        if "daemon" not in self._log.down:
            self._log.add("command")
            self._balancer.request_reload(option)

    def foreign_reload(self):
        self._balancer.foreign_reload()

    def kill_daemon(self, down_s):
        if "daemon" not in self._log.down:
            self._balancer.kill_daemon()
            self._log.add("killed")
            self._log.down.add("daemon")
            self._later(down_s, self._start_daemon)

    def _start_daemon(self):
        self._balancer.start_daemon()
        self._log.add("step")
        self._log.down.remove("daemon")

    def kill_haproxy(self, down_s):
        if "haproxy" not in self._log.down:
            self._balancer.kill_haproxy()
            self._log.add("crash")
            self._log.down.add("haproxy")
            self._later(down_s, self._start_haproxy)

    def _start_haproxy(self):
        if self._balancer.start_haproxy():
            self._log.down.remove("haproxy")
        else:
            self._later(0.5, self._start_haproxy)

    def outage(self, of):
        """Ten minutes without a worker drop the run-time entries. Ten minutes without the daemon do not."""
        if not self._log.down:
            self.kill_daemon(OUTAGE_S)
            if of == "both":
                self.kill_haproxy(OUTAGE_S)
            self._pass(OUTAGE_S - 1)
            if of == "both":
                self._log.add("drop", value=True)


def simulate(steps, *, has_lua=True):
    """Return the broken laws, and the story: the steps, the daemon's log and HAProxy's entries, with their times."""
    with simulated_balancer(has_lua=has_lua) as balancer:
        player = Player(balancer)
        found = player.play(steps)
        found += [Broken(time.monotonic(), "no bug", "".join(format_exception(each))) for each in balancer.bugs[:1]]
    lines = [*player.told, *balancer.lines, *((each.real_at, f"LAW {each.law}: {each.text}") for each in found)]
    return found, story_of(lines, balancer.log)


def story_of(lines, log):
    lines, served = list(lines), {}
    for event in log.events:
        if event.kind == "look":
            changed = {name: entries for name, entries in event.value.items() if served.get(name) != entries}
            lines += [(event.real_at, f"    served: {changed}")] * bool(changed)
            served = event.value
        elif event.kind != "step":
            fields = (event.kind, event.name, event.key, event.value)
            lines.append((event.real_at, "    " + " ".join(str(each) for each in fields if each is not None)))
    began_at = log.events[0].real_at
    return "\n".join(f"{at - began_at:8.3f} {line}" for at, line in sorted(lines, key=lambda each: each[0]))


def shortened(steps, law, *, has_lua):
    """Remove the steps and the cues that the breach of this law does not need."""
    place = len(steps) - 1
    while place >= 0:
        step, rest = steps[place], steps[place + 1 :]
        merged = [each._replace(pause_s=round(each.pause_s + step.pause_s, 3)) for each in rest[:1]] + rest[1:]
        tries = [rest] + [merged] * (merged != rest) + [[step._replace(cue=""), *rest]] * bool(step.cue)
        for end in tries:
            if law in (each.law for each in simulate(steps[:place] + end, has_lua=has_lua)[0]):
                steps = steps[:place] + end
                break
        place -= 1
    return steps


def has_lua_at(seed):
    return seed % 4 != 0
