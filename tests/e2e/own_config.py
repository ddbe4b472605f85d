"""A copy of examples/own-config on a host of a lab."""

import json
import re
import shutil

from compose import HOME
from testbed.containers.hosts import run
from tests.e2e.readme import until_served

EXAMPLE = HOME / "examples" / "own-config"
PROJECT = "rosterd-example"
BALANCER = f"{PROJECT}-balancer-1"
TEMPLATE = "rosterd/haproxy.cfg.j2"


def build(folder):
    image = f"rosterd-example-{folder.name}"
    run("docker", "build", f"--tag={image}", str(folder))
    return image


class Folder:
    """A Compose project in the folder `~/project` of a host."""

    def __init__(self, host, project=PROJECT):
        self.host = host
        self.path = host.home / project

    def copy_example(self, example=EXAMPLE):
        shutil.copytree(example, self.path)

    def run(self, script):
        return self.host.run(self.in_folder(script))

    def attempt(self, script):
        return self.host.attempt(self.in_folder(script))

    def in_folder(self, script, path=None):
        plugins = 'DOCKER_CONFIG="${DOCKER_CONFIG:-$HOME/.docker}"'
        return f"export {plugins} HOME={self.host.home} no_proxy=localhost; cd {path or self.path}\n{script}"

    def edit(self, name, pattern, replacement):
        text, count = re.subn(pattern, replacement, (self.path / name).read_text())
        assert count
        (self.path / name).write_text(text)

    def append(self, name, text):
        with (self.path / name).open("a") as file:
            file.write(text)

    def log(self):
        """Return the balancer's log, of which each line must be JSON."""
        lines = self.run(f"docker logs {self.path.name}-balancer-1 2>&1").splitlines()
        return [json.loads(line) for line in lines]


class Site(Folder):
    """Such a folder on a host of its own, which has the images of the balancer and of the stand-in web servers."""

    def __init__(self, lab, balancer_image="rosterd-balancer", project=PROJECT, example=EXAMPLE):
        images = {"rosterd-balancer": balancer_image, f"{project}-web": build(example / "web")}
        super().__init__(lab.add("lb", images), project)
        self._lab = lab

    def run_in_clone(self, script):
        """Run the commands with which a page copies the example. The fixture `images` has done their first line."""
        clone = self.host.home / "clone"
        shutil.copytree(EXAMPLE, clone / EXAMPLE.relative_to(HOME))
        return self.host.run(self.in_folder(script.removeprefix("make images\n"), clone))

    def until_served(self, nodes=3):
        until_served(self._lab, self.host, nodes)

    def restart(self):
        self.run(f"docker restart {BALANCER}")

    def replace_at_another_address(self):
        """Replace the balancer's container, while a further container takes its address."""
        address = f"docker exec {BALANCER} hostname -i"
        before = self.run(address)
        self.run("docker compose rm --stop --force balancer")
        self.run(f"docker run -d --network {PROJECT}_default {PROJECT}-web sleep 600; docker compose up -d balancer")
        assert self.run(address) != before
