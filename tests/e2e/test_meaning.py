"""A Compose file keeps its meaning: the engine reports the same of a release's containers as of plain Compose's.

The steps of a deploy run here up to the creation of the containers, since no machine could start one with every key.
"""

import json
import re
import shutil
from pathlib import Path

import pytest
import yaml

from rosterd_ctl.checks import preflight
from rosterd_ctl.errors import Refused
from rosterd_ctl.planning.plan import Request
from rosterd_ctl.project.checkout import Checkout, Selection
from rosterd_ctl.project.sources import Sources
from rosterd_ctl.remote import local_images
from rosterd_ctl.remote.engine import Engine, connect
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.state.history import History, Outcome, Release
from rosterd_ctl.state.survey import survey
from rosterd_ctl.transfer.artifacts import Artifacts
from rosterd_ctl.transfer.resolve import resolve_project
from testbed.containers.hosts import run
from testbed.containers.lab import needs_lab, open_lab
from testbed.containers.programs import oldest_compose
from testbed.containers.quick_start import build
from tests.e2e.laptop import PROJECTS
from tests.support.plans import CheckedPlan

pytestmark = needs_lab

CASES = PROJECTS / "every-key"
IMAGE = "with-volume"
DOCKERFILE = 'FROM debian:trixie-slim\nVOLUME /of-image\nENV no_proxy=of-image\nCMD ["true"]\n'

DIFFERENCES = {
    "the name of the image": r"\w+ Config Image",
    "labels": r"\w+ Config Labels (org\.rosterd|com\.docker\.compose)\..*",
    "relative sources": r"\w+ Mounts /(conf|relative) Source",
    "secrets and configs": r"\w+ Mounts /(etc|run/secrets)/file (Source|Mode|Required)",
    "a VOLUME of the image": r"most Mounts /of-image (Mode|Required)",
    "the client's proxy": r"\w+ Config Env (?i:http_proxy)",
    "container_name": r"reader Networks keys_default Aliases",
}
"""docs/reference/projects.md explains each."""
OF_OLDEST = {"a long-form bind mount without bind": r"most Mounts /long (Mode|Required)"}


@pytest.fixture(scope="module")
def machine(engine):  # noqa: ARG001  it builds the image
    with open_lab(in_memory=True) as lab:
        yield lab.add("web", {IMAGE: build("rosterd-test-volume", "-", dockerfile=DOCKERFILE)}, newest=True)


@pytest.fixture(scope="module")
def versions():
    plugins = json.loads(run("docker", "info", "--format={{json .ClientInfo.Plugins}}"))
    (own,) = (Path(plugin["Path"]) for plugin in plugins if plugin["Name"] == "compose")
    return {"newest": own, "oldest": oldest_compose()}


@pytest.fixture
def use_compose(versions, tmp_path, monkeypatch):
    """Gives Docker's client a proxy, and chooses its Compose."""
    plugin = tmp_path / "client/cli-plugins/docker-compose"
    plugin.parent.mkdir(parents=True)
    (tmp_path / "client/config.json").write_text('{"proxies": {"default": {"httpProxy": "http://me:pw@127.0.0.1:9"}}}')
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "client"))

    def use(version):
        plugin.unlink(missing_ok=True)
        plugin.symlink_to(versions[version])

    return use


@pytest.fixture
def host(machine, use_compose, tmp_path, monkeypatch):
    use_compose("newest")
    monkeypatch.setenv("DOCKER_HOST", machine.url)
    monkeypatch.chdir(shutil.copytree(CASES, tmp_path / "keys"))
    with connect(machine.url) as connected:
        yield Host(machine.url, connected, "web", machine.address, "", IMAGE)
        empty(connected)


def empty(engine: Engine):
    engine.api.prune_containers()
    engine.api.prune_networks()
    engine.api.prune_volumes({"all": True})


def planned(host, *files, history=None):
    checkout = Checkout(Selection([Path(file) for file in files]))
    _, config, written = checkout.read()
    artifacts, seen = Artifacts(config["name"], [host], lambda: host.engine), survey([host], config["name"])
    built, artifacts.built = local_images.prepare(host.engine, checkout, config, host.engine.platform)
    project = resolve_project(artifacts, seen, built, Sources(config, written, checkout.variable), checkout.folder)
    plan = CheckedPlan(Request(project, [host.url]), seen.states, history or History())
    artifacts.require(plan.definitions, plan.created)
    plan.report.add(preflight.findings(plan.proposal, [host]))
    return plan, artifacts, plan.definitions.document(seen.states[0], 1)


def create(host, *files):
    plan, artifacts, document = planned(host, *files)
    Path("seccomp.json").unlink(missing_ok=True)  # as for a rollback, which needs no checkout
    artifacts.send(plan.definitions, plan.created)
    return {service.name: host.create(document, service.name, 1)[0].id for service in plan.created}


def reported(host):
    """Return each value that the engine reports by its path, with names in the place of random ids."""
    names, facts = {}, {}
    for container in sorted(host.containers("keys"), key=lambda container: container.service != "most"):
        inspected = host.engine.container(container.id)
        names |= {container.id: container.service, container.id[:12]: container.service}
        for mount in inspected["Mounts"]:
            if re.fullmatch(r"[0-9a-f]{64}", mount.get("Name", "")):
                names.setdefault(mount["Name"], container.service + mount["Destination"])
        facts[container.service] = facts_in(inspected)
    text = re.sub(r"[0-9a-f]{12,}", lambda found: names.get(found[0], "id"), json.dumps(facts))
    return dict(flattened(json.loads(text)))


def facts_in(inspected):
    config, of_host = inspected["Config"], inspected["HostConfig"]
    config["Env"] = dict(entry.split("=", 1) for entry in config["Env"] if "=" in entry)
    for unordered in ("Ulimits", "ExtraHosts", "Links"):
        of_host[unordered] = sorted(of_host[unordered] or (), key=str)
    ports = of_host["PortBindings"] or {}  # an old Compose leaves the default protocol out
    of_host["PortBindings"] = {port.removesuffix("tcp"): bound for port, bound in ports.items()}
    mounts = {mount["Destination"]: mount for mount in inspected["Mounts"]}
    # These are two ways to ask for a mount, and only the second refuses a missing source.
    del of_host["Binds"]
    for asked in of_host.pop("Mounts", ()):
        is_required = asked["Type"] == "bind" and not asked.get("BindOptions", {}).get("CreateMountpoint")
        mounts[asked["Target"]] |= {key: asked[key] for key in asked if key.endswith("Options")}
        mounts[asked["Target"]]["Required"] = is_required
    networks = inspected["NetworkSettings"]["Networks"]
    return {"Config": config, "HostConfig": of_host, "Mounts": mounts, "Networks": networks}


def flattened(value, *path):
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from flattened(inner, *path, key)
    elif value is not None:
        yield " ".join(path), value


def keys_in(file):
    return {key for service in yaml.safe_load(file.read_bytes())["services"].values() for key in service}


def test_every_key_of_the_schema_has_a_case(versions):
    program = versions["newest"].read_bytes()
    start = re.search(rb'\{\s+"\$schema"[^{]*compose_spec', program).start()
    schema, _ = json.JSONDecoder().raw_decode(program[start : start + 1_000_000].decode(errors="replace"))
    keys = (schema.get("$defs") or schema["definitions"])["service"]["properties"]
    assert {key for file in CASES.glob("*.yaml") for key in keys_in(file)} == set(keys)


@pytest.mark.parametrize(
    ("version", "files", "known"),
    [("newest", ["compose.yaml", "newer.yaml"], DIFFERENCES), ("oldest", ["compose.yaml"], DIFFERENCES | OF_OLDEST)],
    ids=["newest", "oldest"],
)
def test_containers_differ_only_as_listed(host, use_compose, version, files, known):
    use_compose(version)
    run("docker", "compose", *(f"--file={file}" for file in files), "create")
    plain = reported(host)
    empty(host.engine)
    create(host, *files)
    released = reported(host)

    differing = {path for path in plain | released if plain.get(path) != released.get(path)}
    listed = {name: set(filter(re.compile(paths).fullmatch, differing)) for name, paths in known.items()}
    unlisted = sorted(differing.difference(*listed.values()))
    assert not unlisted, "\n".join(f"{path}: {plain.get(path)!r}, now {released.get(path)!r}" for path in unlisted)
    assert all(listed.values()), listed
    assert "me:pw" not in str(released)


def test_keys_that_a_release_cannot_apply_are_refused(host):
    with pytest.raises(Refused) as refusal:
        planned(host, "refused.yaml")
    named = re.findall(r"`(\w+)`", str(refusal.value))
    assert set(named) == keys_in(CASES / "refused.yaml") - {"image"}


@pytest.mark.parametrize(("first", "second"), [("oldest", "newest"), ("newest", "oldest")])
def test_two_versions_of_compose_give_the_same_release(host, use_compose, first, second):
    use_compose(first)
    plan, _, document = planned(host)
    history = History(releases=(Release(1, "", "", "", {}, Outcome.KEPT, project=plan.result),))
    use_compose(second)
    again, _, same = planned(host, history=history)
    assert same == document
    assert again.result.version == plan.result.version


def test_release_that_this_compose_cannot_read_is_refused_before_any_step(host, use_compose):
    plan, _, _ = planned(host, "compose.yaml", "newer.yaml")
    use_compose("oldest")
    with pytest.raises(Refused, match="Compose refuses the services of web"):
        plan.report.add(preflight.findings(plan.proposal, [host]))


def write_project(service, **sections):
    project = {"name": "files", "services": {"app": {"image": IMAGE, "network_mode": "none", **service}}, **sections}
    Path("compose.yaml").write_text(json.dumps(project))


def test_missing_disk_is_refused_before_any_step(host):
    disk = {"type": "bind", "source": "/run/disk", "target": "/data", "bind": {"create_host_path": False}}
    write_project({"volumes": [disk]})
    with pytest.raises(Refused, match="web lacks /run/disk"):
        planned(host)


def test_user_gets_its_files_and_folders(host, machine, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    Path("conf/app.ini").chmod(0o600)
    Path("variables").chmod(0o644)
    write_project({"volumes": ["./variables:/written"]})
    create(host)  # which leaves that file to root
    service = {
        "user": "mail",
        "command": "stat -c '%n %U %a' /written /conf/app.ini /inline /of-home /bound",
        "volumes": ["./variables:/written", "./conf:/conf:ro", "${HOME}/data:/of-home", "bound:/bound"],
        "configs": [{"source": "inline", "uid": "8", "mode": 0o440}],
    }
    bound = {"driver": "local", "driver_opts": {"type": "none", "o": "bind", "device": "./bound"}}
    write_project(service, volumes={"bound": bound}, configs={"inline": {"content": "text"}})
    assert machine.docker("start", "--attach", create(host)["app"]).splitlines() == [
        "/written mail 644",
        "/conf/app.ini mail 600",
        "/inline mail 440",
        "/of-home mail 755",
        "/bound mail 755",
    ]
    assert not (tmp_path / "data").exists()


def test_private_files_of_a_service_that_starts_as_root_stay_closed(host, machine):
    Path("conf/keys").mkdir(0o700)
    for file in ("conf/keys/key", "conf/app.ini", "token"):
        Path(file).write_text("private")
        Path(file).chmod(0o600)
    service = {
        "command": "stat -c '%n %U %a' /conf /conf/app.ini /conf/keys /written /inline",
        "volumes": ["./conf:/conf:ro", "./token:/written"],
        "configs": [{"source": "inline", "mode": 0o400}],
    }
    write_project(service, configs={"inline": {"content": "text"}})
    assert machine.docker("start", "--attach", create(host)["app"]).splitlines() == [
        "/conf root 755",
        "/conf/app.ini root 600",
        "/conf/keys root 700",
        "/written root 600",
        "/inline root 400",
    ]
    empty(host.engine)
    Path("token").chmod(0o644)
    assert "/written root 644" in machine.docker("start", "--attach", create(host)["app"])


def test_own_containers_get_no_proxy_of_the_client(host):
    with host.engine.mounted(IMAGE, "/run") as container:
        assert "me:pw" not in str(host.engine.container(container))
