"""A project as `docker compose config` prints it, and hosts on which a plan takes effect at once."""

from copy import deepcopy
from dataclasses import replace
from itertools import count

from rosterd_ctl.planning.plan import Request
from rosterd_ctl.project.kinds import build_project
from rosterd_ctl.project.model import COMPLETED, Image, Kind
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote.running import SERVICE, Container, HostState
from rosterd_ctl.state.history import History, Outcome, Release
from rosterd_ctl.state.history_format import parse_history, text_of
from tests.support.plans import CheckedPlan


def bind(source, target, *, read_only=False):
    return {"type": "bind", "source": source, "target": target, "read_only": read_only}


def volume(source, target, *, read_only=False):
    return {"type": "volume", "source": source, "target": target, "read_only": read_only}


def port(number, address=""):
    return {"host_ip": address, "published": str(number), "target": number, "protocol": "tcp"}


class World:
    def __init__(self, folder):
        migrated = {"migrate": {"condition": COMPLETED}}
        self.services = {
            "worker": {"image": "app", "depends_on": dict(migrated)},
            "web": {"image": "app", "labels": {"rosterd.hosts": "shop.example.org"}, "depends_on": dict(migrated)},
            "migrate": {"image": "app", "depends_on": {"db": {"condition": "service_healthy"}}},
            "db": {"image": "postgres", "volumes": [volume("db", "/pg")]},
        }
        self.images = {"app": Image("app", "one", (8000,)), "postgres": Image("postgres", "pg", (5432,))}
        self.hosts = {f"web{n}": HostState(f"web{n}", f"web{n}", f"10.8.0.{n}", has_balancer=n == 1) for n in (1, 2)}
        self.urls, self.history, self.folder, self.secrets = list(self.hosts), History(), folder, {}
        self.data = None
        self._ids = count()

    def rebuild(self, image="app"):
        self.images[image] = replace(self.images[image], fingerprint=f"build{next(self._ids)}")

    def project(self):
        volumes = {key: {"name": f"shop_{key}"} for key in ("db", "media")}
        written = {"name": "shop", "services": self.services, "volumes": volumes, "secrets": self.secrets}
        if self.data is not None:
            written["x-rosterd"] = {"data": self.data}
        config = deepcopy(written)
        for mount in (each for service in config["services"].values() for each in service.get("volumes", ())):
            if mount["type"] == "bind":
                mount["source"] = str(self.folder / mount["source"])
        images = {name: self.images[each["image"]] for name, each in self.services.items()}
        return build_project(config, images, Sources(config, written, str).mounts)

    def plan(self, *named, project=None, **options):
        request = Request(project or self.project(), self.urls, named, **options)
        return CheckedPlan(request, list(self.hosts.values()), self.history)

    def steps(self, *named, **options):
        return [" ".join((each.service.name, *each.replicas)) for each in self.plan(*named, **options).steps]

    def deploy(self, *named, outcome=Outcome.KEPT, project=None):
        plan, number = self.plan(*named, project=project), self.history.next_number
        for name, host in list(self.hosts.items()):
            document = plan.definitions.document(host, number)
            for step in plan.all_steps:
                service = step.service
                self.remove(name, service.name)
                for _ in range(step.replicas.get(name, 0)):
                    self.run(
                        name,
                        service.name,
                        *plan.definitions.mounts(service, host),
                        labels=document["services"][service.name]["labels"],
                        status="exited" if service.kind is Kind.MIGRATION else "running",
                        environment=service.environment,
                        ports=tuple(service.fixed_ports),
                    )
        replaced = tuple(each.service.name for each in plan.all_steps if each.service.kind in (Kind.SITE, Kind.WORKER))
        hosts = {each.service.name: tuple(each.replicas) for each in plan.all_steps}
        release = Release(number, "", "", "", {}, project=plan.result, replaced=replaced, hosts=hosts)
        history = self.history.begun(release, plan.definitions.placement.layout).with_last(
            replace(release, outcome=outcome)
        )
        self.history = parse_history(text_of(history).encode(), "")

    def run(self, host, service, *mounts, labels=(), **fields):
        name, by_target = f"{service}-{next(self._ids)}", {each.target: each for each in mounts}
        container = Container(name, name, {SERVICE: service, **dict(labels)}, mounts=by_target, **fields)
        self.change(host, containers=(*self.hosts[host].containers, container))

    def remove(self, host, service):
        self.change(host, containers=tuple(each for each in self.hosts[host].containers if each.service != service))

    def change(self, host, **fields):
        self.hosts[host] = replace(self.hosts[host], **fields)

    def sources(self, service, host="web1"):
        wanted = self.plan().definitions
        return [each.source for each in wanted.mounts(wanted.project.services[service], self.hosts[host])]
