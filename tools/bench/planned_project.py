"""Projects of any size, on hosts that exist only as values. It runs rosterctl's planner and nothing else."""

from dataclasses import dataclass, field, replace

from rosterd_ctl.checks.proposal import Proposal
from rosterd_ctl.checks.review import review
from rosterd_ctl.planning.plan import Plan, Request, make_plan
from rosterd_ctl.project.kinds import build_project
from rosterd_ctl.project.model import Document, Image, Kind, Mount, Project, Storage
from rosterd_ctl.remote.running import SERVICE, Container, HostState
from rosterd_ctl.state.history import History, Outcome, Release


def shop(size: int, dependencies: int = 3) -> Document:
    """Return services as Compose prints them, each depending on those just before it.

    Of ten services, one is a database with a volume, three are sites, and six are workers.
    """
    services: Document = {}
    for number in range(size):
        database = f"db{number // 10}"
        service: Document = {"image": "app", "environment": {"DATABASE_URL": f"postgres://shop@{database}/shop"}}
        if number % 10 == 0:
            name = database
            service = {"image": "postgres", "volumes": [{"type": "volume", "source": name, "target": "/data"}]}
        elif number % 10 <= 3:
            name = f"web{number}"
            service["labels"] = {"rosterd.hosts": f"{name}.example.org"}
        else:
            name = f"task{number}"
        needed = list(services)[max(0, number - dependencies) :]
        services[name] = service | {"depends_on": {other: {"condition": "service_started"} for other in needed}}
    return services


@dataclass
class PlannedProject:
    """A Compose file with its hosts and its history. All services but the databases have the image of `build`."""

    services: Document
    hosts: list[HostState] = field(default_factory=lambda: [HostState("host1", "host1", "10.8.0.1")])
    history: History = field(default_factory=History)
    build: int = 1

    def project(self) -> Project:
        """Read the file."""
        images, mounts = {}, {}
        volumes: Document = {}
        for name, service in self.services.items():
            if service["image"] == "postgres":
                images[name] = Image("postgres", "postgres", (5432,))
            else:
                images[name] = Image(service["image"], f"{service['image']}.{self.build}", (8000,), is_built=True)
            entries = service.get("volumes", ())
            mounts[name] = [Mount(Storage.VOLUME, entry["source"], entry["target"]) for entry in entries]
            volumes |= {mount.source: {"name": mount.source} for mount in mounts[name]}
        return build_project({"name": "shop", "services": self.services, "volumes": volumes}, images, mounts)

    def plan(self) -> Plan:
        """Read the file, plan its deploy, and check the plan."""
        hosts = [replace(host) for host in self.hosts]  # as after a survey, nothing is indexed yet
        request = Request(self.project(), [host.url for host in hosts])
        plan = make_plan(request, hosts, self.history)
        review(Proposal(request, plan, hosts, self.history))
        return plan

    def apply(self, plan: Plan) -> None:
        """Give the hosts and the history what a kept release of this plan leaves."""
        number = self.history.next_number
        self.hosts = [_host_after(plan, host, number) for host in self.hosts]
        placed = {step.service.name: tuple(step.replicas) for step in plan.all_steps}
        release = Release(number, "", "", "", {}, Outcome.KEPT, project=plan.result, hosts=placed)
        self.history = self.history.begun(release, plan.definitions.placement.layout)


def _host_after(plan: Plan, host: HostState, release: int) -> HostState:
    defined = plan.definitions.document(host, release)["services"]
    containers = {container.service: container for container in host.containers}
    for service in plan.created:
        if service.name in defined:
            containers[service.name] = Container(
                id=service.name,
                name=service.name,
                labels={SERVICE: service.name, **defined[service.name]["labels"]},
                status="exited" if service.kind is Kind.MIGRATION else "running",
                environment=service.environment,
                mounts={mount.target: mount for mount in plan.definitions.mounts(service, host)},
                ports=tuple(service.fixed_ports),
            )
    return replace(host, containers=tuple(containers.values()))
