"""Records what a release's rosterctl leaves on two hosts, and what the engines and Compose then report.

    python -m tests.compat.freeze COMMIT

writes frozen/COMMIT. It needs root, a running engine and `make images`. Never edit a record, or a project.

`shop` has a usual history. `wiki` has each `x-rosterd` key of a service, snapshots, and a host that is lost.
`vault` has private files of root.
"""

import base64
import json
import shutil
import sys
import tempfile
from pathlib import Path

import docker

from testbed.containers.lab import open_lab
from testbed.containers.released import images_of, rosterctl_of
from testbed.polling import until
from tests.compat.frozen_engine import CHECKOUT, FROZEN, HISTORY, check_out_vault
from tests.compat.releases import install
from tests.e2e.laptop import Checkout, Laptop
from tests.e2e.readme import until_served, usual_images

# The modules in these programs are those of 0.8.0.
READ_PROJECT = """
import json, pathlib, sys
from rosterd_ctl.project.checkout import Checkout, Selection
_, resolved, written = Checkout(Selection([pathlib.Path(sys.argv[1])])).read()
print(json.dumps({"resolved": resolved, "written": written}, indent=1))
"""
TAPPED_ROSTERCTL = """
import json, pathlib, runpy
from rosterd_ctl.remote.engine import Engine

class Tap:
    def __init__(self, engine, arguments, end_within_s):
        self.lock = run_attached(engine, arguments, end_within_s)
        self.close, self.file = self.lock.close, pathlib.Path(__file__).with_name(engine.url.removeprefix("ssh://"))
        self.note("run", arguments)

    def note(self, kind, content):
        with self.file.open("a") as file:
            print(json.dumps([kind, content]), file=file)

    def send(self, line):
        self.note("sent", line.decode())
        self.lock.send(line)

    def receive(self):
        line = self.lock.receive()
        self.note("received", line.decode())
        return line

run_attached, Engine.run_attached = Engine.run_attached, lambda *arguments: Tap(*arguments)
runpy.run_module("rosterd_ctl", run_name="__main__")
"""
"""Notes all that passes between rosterctl and a host's lock, in a file with that host's name."""

OWN_FILES = {
    "retired.json": ("rosterd-agent", "/var/lib/cluster/retired.json"),
    "hosts.json": ("rosterd-balancer", "/var/lib/rosterd/hosts.json"),
    "admissions.json": ("rosterd-agent", "/var/lib/cluster/admissions.json"),
    "missing-nodes.json": ("rosterd-balancer", "/var/lib/rosterd/missing-nodes.json"),
    "loaded-files.json": ("rosterd-balancer", "/var/lib/rosterd/loaded-files.json"),
}
COPIES = "/var/lib/rosterd/haproxy.cfg.copies"
SETTINGS_WITH_A_LIST = {
    "rosterd.toml": '[proxy]\ntemplate_file = "/etc/rosterd/local/haproxy.cfg.j2"\n',
    "haproxy.cfg.j2": """{% extends "rosterd:shipped" %}
{% block frontend %}
    http-request deny if { src -f /etc/rosterd/local/blocked.lst }
{% endblock %}
""",
    "blocked.lst": "192.0.2.1\n",
}


def make_releases(laptop, shop):
    def deploy(image, conf, options="", exit_code=0):
        laptop.host.docker("tag", image, "shop")
        shop.write("site.conf", f"{conf}\n")
        shop.run(f"deploy --watch 0 {options}", exit_code)

    laptop.host.run("printf 'FROM my-app\\nVOLUME /var/log/db' | docker build --quiet --tag database -")
    for name, text in SETTINGS_WITH_A_LIST.items():
        shop.write(f"rosterd/{name}", text)
    shop.run("setup")
    deploy("my-app", "first")
    deploy("other-app", "second", "--skip-init")
    deploy("broken-app", "second", "--skip-init --wait 1", 1)
    shop.run("rollback 1 --watch 0")
    laptop.host.docker("tag", "my-app", "shop")


def deploy_wiki(laptop, wiki, image, options="", exit_code=0):
    laptop.host.docker("tag", image, "wiki")
    wiki.run(f"deploy --watch 0 --yes {options}", exit_code)


def make_snapshots(laptop, wiki):
    """Leave a snapshot of each reason, kept logs, and a ledger that remembers a `down`."""
    both = "--on ssh://web1 --on ssh://web2"
    deploy_wiki(laptop, wiki, "my-app", both)
    wiki.run(f"down --yes {both}")
    deploy_wiki(laptop, wiki, "other-app", both)
    deploy_wiki(laptop, wiki, "broken-app", f"{both} --wait 5 pages", 1)
    wiki.run("restore-snapshot 2 --yes")


def lock_messages(notes):
    """Return the lock's command and greeting, and the last message of each kind with its answer."""
    command, greeting, exchanges = [], [], {}
    for kind, content in map(json.loads, notes.splitlines()):
        if kind == "run":
            command, greeting = content, []
            answer = greeting
        elif kind == "received":
            answer.append(content)
        else:
            message, answer = json.loads(content), []
            name = " and ".join(message) or "sign of life"
            if "snapshot" in message:
                name = f"snapshot {message['snapshot']['action']}"
            elif message.get("swaps") == []:
                name = "no swaps"
            exchanges[name] = {"sent": content, "received": answer}
    return json.dumps({"command": command, "greeting": greeting, "exchanges": exchanges}, indent=1) + "\n"


def recorded_content(file):
    """A folder has no text."""
    if file.suffix == ".gz":
        return {"base64": base64.b64encode(file.read_bytes()).decode()}
    return {"text": file.read_text() if file.is_file() else None}


def files_of(host):
    """The shop's history is equal on all hosts, and recorded once."""
    root, files = host.folder / "rosterctl", {}
    for file in sorted(root.rglob("*")):
        files[f"/var/lib/rosterctl/{file.relative_to(root)}"] = recorded_content(file) | {
            "time": int(file.stat().st_mtime)
        }
    if files.pop(HISTORY, None):
        path = "/var/lib/cluster/host.json"
        files[path] = {"text": host.docker("exec", "--user=rosterd", "rosterd-agent", "cat", path), "time": 0}
    return files


def own_files_of(host):
    """Return what the host's agent and balancer have stored, once the balancer misses the lost host."""
    container, path = OWN_FILES["missing-nodes.json"]
    until(lambda: "web2" in host.attempt(f"docker exec {container} cat {path}").stdout, "the missing host", 120)
    places = dict(OWN_FILES)
    for name in host.docker("exec", container, "ls", COPIES).split():
        places[f"haproxy.cfg.copies/{name}"] = container, f"{COPIES}/{name}"
    return {name: host.docker("exec", "--user=rosterd", where, "cat", path) for name, (where, path) in places.items()}


def engine_of(host):
    """Return a record with a line for each thing."""
    with docker.APIClient(host.url) as api:
        listed = api.containers(all=True)
        names = ("shop", "wiki", "database", "rosterd.invalid/release", "rosterd-registrar")
        images = {image["Id"] for name in names for image in api.images(name)}
        record = {
            "version": [{key: api.version()[key] for key in ("Version", "ApiVersion", "Arch")}],
            "listed": listed,
            "container": [api.inspect_container(container["Id"]) for container in listed],
            "image": [api.inspect_image(image) for image in sorted(images)],
            "volume": api.volumes()["Volumes"] or [],
            "network": api.networks(),
            "file": [{"path": path, **file} for path, file in files_of(host).items()],
        }
    lines = []
    for kind, things in record.items():
        for thing in things:
            thing.pop("GraphDriver", None)  # long lists of the layers' folders
            lines.append(json.dumps([kind, thing]) + "\n")
    return "".join(lines).replace(f"{host.folder}/data", "/var/lib/docker")


def freeze(commit):
    with tempfile.TemporaryDirectory() as folder, open_lab() as lab:
        release = install(commit, Path(folder))
        images = usual_images() | images_of(release)
        laptop = Laptop(lab, images)
        web1, web2 = (laptop.add_host(name, images) for name in ("web1", "web2"))
        (laptop.home / "tapped.py").write_text(TAPPED_ROSTERCTL)
        laptop.host.install("rosterctl", f"{sys.executable} {laptop.home}/tapped.py")
        as_ada = f"GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=user.name GIT_CONFIG_VALUE_0=Ada {rosterctl_of(release)}"
        shop = Checkout(laptop, shutil.copytree(FROZEN / "project", laptop.home / "shop"), as_ada)
        wiki = Checkout(laptop, shutil.copytree(FROZEN / "wiki", laptop.home / "wiki"), as_ada)
        vault = Checkout(laptop, check_out_vault(laptop.home / "vault"), as_ada)
        records = {
            "compose.json": release.python("-c", READ_PROJECT, shop.folder / "compose.yaml"),
            "wiki-compose.json": release.python("-c", READ_PROJECT, wiki.folder / "compose.yaml"),
            "vault-compose.json": release.python("-c", READ_PROJECT, vault.folder / "compose.yaml"),
        }
        make_releases(laptop, shop)
        records["history.json"] = web1.run(f"cat {HISTORY}")
        records["printed-history.json"] = shop.run("history --json")

        make_snapshots(laptop, wiki)
        records["web2.jsonl"] = engine_of(web2)
        web2.kill()
        until_served(lab, web1, 1, "static.example.org")
        deploy_wiki(laptop, wiki, "my-app")
        records["lock.json"] = lock_messages((laptop.home / "web1").read_text())
        vault.run("deploy --watch 0 --yes")
        records |= {f"{host.name}.jsonl": engine_of(host) for host in (laptop.host, web1)}
        records |= own_files_of(web1)
    for name, text in records.items():
        (FROZEN / commit / name).parent.mkdir(parents=True, exist_ok=True)
        (FROZEN / commit / name).write_text(text.replace(str(laptop.home), str(Path(CHECKOUT).parent)), "utf-8")


if __name__ == "__main__":
    freeze(sys.argv[1])
