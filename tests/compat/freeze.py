"""Records what a release's rosterctl leaves on two hosts, and what the engines and Compose then report.

    python -m tests.compat.freeze COMMIT

writes frozen/COMMIT. It needs root, a running engine and `make images`. Never edit a record, or the project.
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path

import docker

from testbed.containers.lab import open_lab
from tests.compat.frozen_engine import CHECKOUT, FROZEN, HISTORY
from tests.compat.releases import install
from tests.e2e.laptop import Checkout, Laptop
from tests.e2e.readme import usual_images
from tests.e2e.released import images_of, rosterctl_of

# The module is that of 0.5.0.
READ_PROJECT = """
import json, pathlib, sys
from rosterd_ctl.checkout import Checkout, Selection
_, resolved, written = Checkout(Selection([pathlib.Path(sys.argv[1])])).read()
print(json.dumps({"resolved": resolved, "written": written}, indent=1))
"""


def make_releases(laptop, shop):
    def deploy(image, conf, options="", exit_code=0):
        laptop.host.docker("tag", image, "shop")
        shop.write("site.conf", f"{conf}\n")
        shop.run(f"deploy --watch 0 {options}", exit_code)

    laptop.host.run("printf 'FROM my-app\\nVOLUME /var/log/db' | docker build --quiet --tag database -")
    shop.run("setup")
    deploy("my-app", "first")
    deploy("other-app", "second", "--skip-init")
    deploy("broken-app", "second", "--skip-init --wait 1", 1)
    shop.run("rollback --watch 0")
    laptop.host.docker("tag", "my-app", "shop")


def files_of(host):
    """A folder has no text. The history is equal on all hosts, and recorded once."""
    root, files = host.folder / "rosterctl", {}
    for file in sorted(root.rglob("*")):
        text = file.read_text() if file.is_file() else None
        files[f"/var/lib/rosterctl/{file.relative_to(root)}"] = {"text": text, "time": int(file.stat().st_mtime)}
    if files.pop(HISTORY, None):
        path = "/var/lib/cluster/host.json"
        files[path] = {"text": host.docker("exec", "--user=rosterd", "rosterd-agent", "cat", path), "time": 0}
    return files


def engine_of(host):
    """Return a record with a line for each thing."""
    with docker.APIClient(host.url) as api:
        listed = api.containers(all=True)
        names = ("shop", "database", "rosterd.invalid/release", "rosterd-registrar")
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
        hosts = [laptop.add_host(name, images) for name in ("web1", "web2")]
        as_ada = "GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=user.name GIT_CONFIG_VALUE_0=Ada"
        project = shutil.copytree(FROZEN / "project", laptop.home / "shop")
        shop = Checkout(laptop, project, f"{as_ada} {rosterctl_of(release)}")
        records = {"compose.json": release.python("-c", READ_PROJECT, project / "compose.yaml")}
        make_releases(laptop, shop)
        records |= {f"{host.name}.jsonl": engine_of(host) for host in (laptop.host, *hosts)}
        records["history.json"] = hosts[0].run(f"cat {HISTORY}")
        records["printed-history.json"] = shop.run("history --json")
    (FROZEN / commit).mkdir()
    for name, text in records.items():
        (FROZEN / commit / name).write_text(text.replace(str(project), CHECKOUT), encoding="utf-8")


if __name__ == "__main__":
    freeze(sys.argv[1])
