"""The events of deploys, as a daemon logs them for `rosterd-deploy`."""

from collections.abc import Sequence
from typing import Any, Self

from tests.page.scenes import Json, event


class Log(list[Json]):
    """Events a second apart. A member's Serf name is that of its node with a suffix, as the registrar makes it."""

    _second = 0

    def add(self, name: str, **fields: Any) -> Self:
        self.append(event(self._second, name, **fields))
        return self.pause(1)

    def pause(self, seconds: int) -> Self:
        self._second += seconds
        return self

    def deploy(self, old: Sequence[str], new: Sequence[str]) -> Self:
        self.join(new).add("operator.acted", user="rosterd", act=f"ready {' '.join(new)}")
        return self.set_state("drain", old).leave(old)

    def join(self, nodes: Sequence[str], service: str = "app") -> Self:
        for node in nodes:
            trace = self._member("joined", node, "10.0.0.1 port 80")
            self._server(trace, f"{service}/{node}-c0ffee", "added at 10.0.0.1 port 80", "add server {} 10.0.0.1:80")
        return self

    def set_state(self, state: str, nodes: Sequence[str]) -> Self:
        detail, weight = ("tag state removed (was drain)", 100) if state == "ready" else ("tag state set to drain", 0)
        for node in nodes:
            trace = self._member("updated", node, detail)
            self._server(trace, f"app/{node}-c0ffee", f"weight {weight}", f"set server {{}} weight {weight}")
        return self.add("operator.acted", user="rosterd", act=f"{state} {' '.join(nodes)}")

    def change_role(self, node, old, new, effect):
        trace = self._member("updated", node, f"tag role {old} to {new}")
        self._server(trace, f"app/{node}-c0ffee", effect, "{}")
        return self

    def leave(self, nodes: Sequence[str], service: str = "app") -> Self:
        for node in nodes:
            trace = self._member("leaving", node, "10.0.0.1 port 80")
            self._server(f"{trace}b", f"{service}/{node}-c0ffee", "removed", "del server {}")
        return self

    def lose(self, node, loss="member.failed"):
        """A member fails, and its server is removed after a short hold."""
        name = f"{node}-c0ffee"
        self.add(loss, level="warning", member=name, node=node)
        self.add("server.kept", level="warning", service="app", server=name)
        self.pause(20).add("server.released", service="app", server=name)
        self._server(f"ab12.{len(self)}", f"app/{name}", "removed", "del server {}")
        return self

    def _member(self, verb: str, node: str, detail: str) -> str:
        trace = f"ab12.{len(self)}"
        self.add(f"member.{verb}", trace=trace, member=f"{node}-c0ffee", node=node, detail=detail)
        return trace

    def _server(self, trace: str, server: str, effect: str, command: str) -> None:
        changes, commands = [f"{server} {effect}"], [command.format(server)]
        self.add("servers.changed", trace=trace, changes=changes, commands=commands, actions_total=1)
