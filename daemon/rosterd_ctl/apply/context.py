"""What everything that changes a project's containers needs to know about the command that is running."""

import threading
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from rosterd_ctl.remote.deploys import Deploys
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container
from rosterd_node.shared.deploy_protocol import Judging


@dataclass(slots=True)
class ApplyContext:
    """The project, its hosts, the balancer that conducts the switches, and the user's options for the verdict."""

    project: str
    person: str
    hosts: Sequence[Host]
    balancer: Host
    judging: Judging
    deploys: Deploys = field(init=False)
    listing: threading.Lock = field(init=False, default_factory=threading.Lock)
    """One site lists its containers at a time, since each call may take one of sshd's ten sessions."""

    def __post_init__(self) -> None:
        self.deploys = Deploys(self.balancer)

    def start_limit_s(self, containers: Iterable[Container]) -> float:
        """Return the time for a start: that of --wait, and without it at least what Docker would allow."""
        if self.judging.given_wait_s is not None:
            return self.judging.given_wait_s
        docker_limits_s = [container.healthcheck.limit_s for container in containers]
        return max([self.judging.wait_s, *docker_limits_s])
