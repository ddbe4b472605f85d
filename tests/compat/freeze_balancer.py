"""Records what a release's balancer stores outside a Docker host: messages, manual states, guard, snapshot, keyring.

    python -m tests.compat.freeze_balancer COMMIT

adds them to frozen/COMMIT, with a recording, the copies of lists, the files of `rosterd apply`, and those of a member
that has an exact name or tags from Ansible. It needs root and Ansible, and no engine. Never edit a record.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from base64 import b64encode
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from unittest.mock import patch

from rosterd_node.member.membership import NAME_LOST, SETTINGS
from testbed.balancer import replace
from testbed.loopback import GOSSIP_PORT, RPC_PORT, free_address
from testbed.polling import until
from testbed.receivers import webhook
from testbed.serf_agent import SerfAgent
from testbed.web_server import WebServer
from tests.compat.frozen_engine import FROZEN
from tests.compat.releases import ShippedBalancer, install, output_of
from tests.support.balancer_agent import balancer_agent, members_of
from tests.support.clean_environment import clean_environment
from tests.support.local_fleet import local_fleet
from tests.support.node_machine import KEY, node_machine
from tests.support.own_file import HEAD, backend

ROTATED_KEY = b64encode(b"the key after a rotation".ljust(32)).decode()
PREPARE_CONTAINER = "import json, sys; from rosterd_node import container; container.prepare(json.loads(sys.argv[1]))"
# The modules in this program are those of 0.11.0.
WRITE_LATE_NAME = """
from rosterd.proxy.config_text.state_file import content_of
print(content_of([], ["localhost"]), end="")
"""
LONG_HOLDS = {
    "ROSTERD_POLICY__STABLE_ADDRESSES": "true",
    "ROSTERD_POLICY__HOLD_S": "600",
    "ROSTERD_POLICY__MAX_HOLD_S": "600",
    "ROSTERD_PROXY__DRAIN_TIMEOUT_S": "600",
    "ROSTERD_PROXY__SERVER_TIMEOUT_S": "600",
}
WITH_CUTTING_MAINTENANCE = """{% extends "rosterd:shipped" %}
{% block server_options %} on-marked-down shutdown-sessions{% endblock %}
"""
WITH_OWN_SERVER = """{% extends "rosterd:shipped" %}
{% block backend %}
    server sorry 127.0.0.1:9 backup
{% endblock %}
"""
WITH_STICK_RULE = """{% extends "rosterd:shipped" %}
{% block global %}
    server-state-file /nonexistent/own-state
{% endblock %}
{% block sections %}
backend sticky
    stick-table type ip size 10
    stick on src
    server static 127.0.0.1:9
{% endblock %}
"""
# The name of a copy depends on the name that the template has for its file, so that has no folder.
WITH_LISTS = """{% extends "rosterd:shipped" %}
{% block global %}
    default-path config
{% endblock %}
{% block frontend %}
    http-request deny if { path -f blocked.lst }
    http-request return status 200 hdr x-owner %[path,map(owners.map,nobody)] if { path_beg /owned/ }
    http-request deny if { src -f banned.lst }
{% endblock %}
"""
LISTS = {"blocked.lst": "# paths\n/first\n", "owners.map": "/owned/a ada\n", "banned.lst": "192.0.2.1\n"}
EDITED_LISTS = {"blocked.lst": "# paths\n/second\n", "owners.map": "/owned/a grace\n/owned/b two words\n"}
STATE_DIR = "/var/lib/rosterd"
TAGS_OF_ANSIBLE = Path("/var/lib/rosterd-ansible/tags")


def record_messages(release, folder):
    """web1 is down, and an edit was rejected for a while. One receiver has got all messages, and the other none.

    web2 is down too, but not yet for long enough to be news.
    """
    with webhook() as working, webhook() as failing, ShippedBalancer(folder, release) as balancer:

        def wait_message(words):
            balancer.until(lambda: any(words in each for each in working.messages), words, 60)

        def stored():
            return json.loads((folder / "messages.json").read_bytes())

        failing.status = 503
        urls = {"working": working.url, "failing": failing.url}
        overrides = folder / "overrides.toml"
        overrides.write_text(f"[notify]\nurls = {json.dumps(list(urls.values()))}\nafter_s = 3\n")
        balancer.daemon.environ["ROSTERD_OVERRIDES"] = str(overrides)
        balancer.start()
        web1, web2 = (balancer.add_node(release, name) for name in ("web1", "web2"))
        balancer.wait_served(web1, web2)
        template = balancer.template.read_text()
        web1.server.kill()
        balancer.edit_template("{% broken")
        for words in ("web1", "edit rejected", "message waits"):
            wait_message(words)
        balancer.edit_template(template)
        balancer.until(lambda: "edit rejected" not in json.dumps(stored()["announced"]), "the problem's end")
        balancer.until(lambda: any(not each["notices"] for each in stored()["outboxes"].values()), "its message")
        balancer.until(lambda: len(balancer.daemon.events("message.sent")) == len(working.messages), "the log")
        mark = balancer.daemon.mark()
        overrides.write_text(overrides.read_text().replace("after_s = 3", "after_s = 600"))
        balancer.daemon.wait_event("config.candidate_loaded", mark)
        web2.server.kill()
        balancer.until(lambda: stored()["pending"], "a pending problem")
        assert balancer.daemon.end() == 0
    return {"messages.json": (folder / "messages.json").read_text(), "receivers.json": json.dumps(urls) + "\n"}


def record_snapshots(release, folder):
    """The first agent has met web1 and web2, which has left. The second one has met nobody."""
    address, snapshot = free_address(), folder / "snapshot"
    web1, web2 = (SerfAgent(free_address(), folder / name, name=name, encrypt_key=KEY) for name in ("web1", "web2"))
    with web1, web2, balancer_agent(folder, address, KEY, environ=release.environ):
        for web in (web1, web2):
            web.join_now(f"{address}:{GOSSIP_PORT}")
        until(lambda: "web2" in members_of(address), "the join")
        web2.leave()
        until(lambda: "not-alive: web2" in snapshot.read_text(), "the leave", 60)
    records = {"serf.snapshot": snapshot.read_text()}
    with balancer_agent(folder, address, KEY, environ=release.environ):
        pass
    return records | {"serf-alone.snapshot": snapshot.read_text()}


def leave_with_state(balancer, web):
    """End the agent, and wait until the daemon has stored that. `Balancer.remove` would end the manual state."""

    def is_stored():
        rows = rows_of(balancer.directory / "manual-states.json")
        return any(row["server"] == web.name and row["awaits_return"] for row in rows)

    balancer.leave(web)
    web.agent.wait()
    balancer.until(is_stored, f"the leave of {web.name}")
    balancer.wait_converged()


def record_manual_states(release, folder):
    """web0 serves beside a server of the template. web1 has left while it was drained, and web2 in maintenance."""
    with ShippedBalancer(folder, release) as balancer:
        balancer.daemon.environ["ROSTERD_POLICY__STABLE_ADDRESSES"] = "true"
        balancer.edit_template(WITH_OWN_SERVER)
        balancer.start()
        web0, web1, web2 = (balancer.add_web(name=name) for name in ("web0", "web1", "web2"))
        balancer.wait_served(web0, web1, web2)
        for web, state in ((web1, "drain"), (web2, "maint")):
            balancer.succeed(release, state, "--local", web.name)
            leave_with_state(balancer, web)
        balancer.wait_converged()
        assert balancer.daemon.end() == 0
    config = balancer.haproxy.config.read_text().replace(str(folder), STATE_DIR)
    return {
        "manual-states.json": (folder / "manual-states.json").read_text(),
        "haproxy.cfg": config.replace(str(release.tree), "/opt/rosterd"),
    }


def record_states_of_ports(release, folder):
    """web1 has two ports, and has returned in maintenance. web2 has left while only its second port was drained."""
    file = folder / "manual-states.json"
    with ShippedBalancer(folder, release) as balancer, ExitStack() as stack:

        def start_apps():
            first = WebServer.start(free_address(), 3001)
            stack.callback(first.kill)
            stack.callback(WebServer.start(first.address, 3002).kill)
            return first

        def join(apps, name):
            web = balancer.add_web_agent(apps, name, {"port_count": "2"})
            balancer.until(lambda: f"{name}:3002" in balancer.running_names(), f"the ports of {name}")
            balancer.wait_joined(web)
            return web

        balancer.daemon.environ["ROSTERD_POLICY__STABLE_ADDRESSES"] = "true"
        balancer.start()
        balancer.wait_served(balancer.add_web(name="web0"))
        web1, web2 = (join(start_apps(), name) for name in ("web1", "web2"))
        balancer.wait_served(web1, web2)
        balancer.succeed(release, "maint", "--local", "web1")
        balancer.haproxy.ask("set server nodes/web2:3002 state drain")
        balancer.until(lambda: "web2" in file.read_text(), "the note of one port")
        leave_with_state(balancer, web1)
        leave_with_state(balancer, web2)
        join(web1.server, "web1")
        balancer.until(lambda: sum(bool(row["returned_at"]) for row in rows_of(file)) == 2, "the return")
        balancer.wait_converged()
        assert balancer.daemon.end() == 0
    return {"manual-states-of-ports.json": file.read_text()}


def rows_of(file):
    return json.loads(file.read_bytes())["servers"]


def prepare_for_absences(balancer):
    """Let no hold, drain or request end by itself, let maintenance cut requests, and give servers the tag `rack`."""
    balancer.daemon.environ |= LONG_HOLDS
    settings = balancer.daemon.settings_file
    settings.write_text(
        settings.read_text().replace('name = "nodes"\n', 'name = "nodes"\ntags = { rack = "r[0-9]" }\n')
    )
    balancer.edit_template(WITH_CUTTING_MAINTENANCE)


@contextmanager
def open_request(balancer, web):
    """Yield a connection whose request waits in this web node until `release`. No other one may serve yet."""
    with closing(HTTPConnection(balancer.address, balancer.haproxy.port, timeout=60)) as connection:
        connection.request("GET", "/hold")
        balancer.until(lambda: f"srv={web.name}" in balancer.haproxy.ask("show sess"), "the request to arrive")
        yield connection


def record_away_servers(release, folder):
    """web0 serves, and web4 is in maintenance. The others have left with a manual state.

    web1 is in maintenance. web2 is drained, and still has a request. web3 was enabled while it was away.
    """
    file = folder / "manual-states.json"

    def stored(field):
        return {row["server"] for row in json.loads(file.read_bytes())[field]}

    def is_written():
        """The plan goes on waiting for web2's request."""
        status = balancer.daemon.status()
        return status["file"]["in_sync"] and not status["plan"]["commands"]

    with ShippedBalancer(folder, release) as balancer:
        prepare_for_absences(balancer)
        balancer.start()
        web2 = balancer.add_web(name="web2")
        balancer.wait_served(web2)
        with open_request(balancer, web2):
            web1 = balancer.add_web(name="web1", node="machine1", rack="r1", weight="50")
            web0, web3, web4 = (balancer.add_web(name=name) for name in ("web0", "web3", "web4"))
            balancer.wait_served(web0, web1, web3, web4)
            for web, state in ((web1, "maint"), (web2, "drain"), (web3, "maint"), (web4, "maint")):
                balancer.succeed(release, state, "--local", web.name)
            for web in (web1, web2, web3):
                balancer.leave(web)
                balancer.until(lambda web=web: web.name in stored("away"), f"{web.name} to be away")
            balancer.until(is_written, "the file")
            balancer.haproxy.ask("enable server nodes/web3")
            balancer.until(lambda: stored("enabled") == {"web3"}, "the enabled server")
            balancer.until(is_written, "the file")
            recording = balancer.succeed(release, "record", "-")
            assert balancer.daemon.end() == 0
    recording = recording.replace(str(folder), STATE_DIR).replace(str(release.tree), "/opt/rosterd")
    return {"manual-states-away.json": file.read_text(), "recording": recording}


def record_late_name(release, _):
    """A container has replaced another one, and the lookup of `localhost` has come too late for that."""
    return {"haproxy.cfg.server-state": release.python("-c", WRITE_LATE_NAME)}


def record_generated_file(release, folder):
    """The file with its notice, byte for byte, since a checksum covers it. An edit of it was overwritten before."""
    with ShippedBalancer(folder, release) as balancer:
        config = balancer.haproxy.config
        balancer.start()
        balancer.wait_converged()
        config.write_text(config.read_text() + "# by hand\n")
        balancer.wait_served(balancer.add_web(name="web0"))
        balancer.daemon.wait_event("config_file.edit_overwritten")
        assert balancer.daemon.end() == 0
    return {"generated.cfg": config.read_text(), "generated.cfg.edited": Path(f"{config}.edited").read_text()}


def record_kept_tables(release, folder):
    """The generated file with rosterd's `peers`, and with a `server-state-file` that rosterd has replaced."""
    with ShippedBalancer(folder, release) as balancer:
        balancer.edit_template(WITH_STICK_RULE)
        balancer.start()
        balancer.wait_converged()
        assert balancer.daemon.end() == 0
    return {"generated-with-peers.cfg": balancer.haproxy.config.read_text()}


def write_files(folder, texts):
    for name, text in texts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        replace(folder / name, text)


def start_with_edited_lists(balancer):
    """Start with LISTS, and apply EDITED_LISTS without a reload."""
    write_files(balancer.directory, LISTS)
    balancer.edit_template(WITH_LISTS)
    balancer.start()
    balancer.wait_served(balancer.add_web())
    worker = balancer.known_worker
    write_files(balancer.directory, EDITED_LISTS)
    for name in EDITED_LISTS:
        balancer.daemon.wait_event("list.updated", file=name)
    balancer.wait_converged()
    assert balancer.known_worker == worker


def record_lists(release, folder):
    """A list and a map have been edited without a reload. HAProxy rejects an edit of another list."""
    with ShippedBalancer(folder, release) as balancer:
        start_with_edited_lists(balancer)
        replace(folder / "banned.lst", "192.0.2.1/33\n")
        balancer.daemon.wait_event("file.rejected", within=120)
        balancer.until(lambda: "#copy " in balancer.haproxy.config.read_text(), "the copy in the file")
        assert balancer.daemon.end() == 0
    files = balancer.template, folder / "loaded-files.json", *folder.glob("haproxy.cfg.copies/*")
    texts = {file.relative_to(folder): file.read_text() for file in (*files, *map(folder.joinpath, LISTS))}
    config = balancer.haproxy.config.read_text().replace(str(folder), STATE_DIR)
    texts["haproxy.cfg"] = config.replace(str(release.tree), "/opt/rosterd")
    return {f"lists/{name}": text for name, text in texts.items()}


def settings_in_own_folder(balancer):
    """Move the settings and the template to a folder like /etc/rosterd, and return it."""
    etc = balancer.directory / "etc"
    etc.mkdir()
    balancer.daemon.settings_file.rename(etc / balancer.daemon.settings_file.name)
    balancer.daemon.directory = etc
    balancer.template = balancer.template.rename(etc / balancer.template.name)
    balancer.daemon.environ["ROSTERD_PROXY__TEMPLATE_FILE"] = str(balancer.template)
    return etc


def record_applied_folder(release, folder):
    """The second run has deleted `lists/deleted.lst`, and has left `pages/left.html`, whose whole folder it lacked.

    The third was killed before its verdict. It has changed the health check, and renamed a private key.
    """
    public, private = folder / "public", folder / "private"
    with ShippedBalancer(folder, release) as balancer:
        etc = settings_in_own_folder(balancer)
        template = HEAD + backend("nodes", "option httpchk GET /check", options="check inter 1s")
        balancer.edit_template(template)
        shutil.copytree(etc, public)
        balancer.start()
        balancer.wait_served(balancer.add_web(name="web1"))
        arguments = "apply", public, "--private", private, "--settings", balancer.daemon.settings_file
        command, environ = [*release.program, *arguments], os.environ | balancer.daemon.environ | {"SUDO_USER": "ada"}

        write_files(public, {name: f"{name}\n" for name in ("lists/kept.lst", "lists/deleted.lst", "pages/left.html")})
        write_files(private, {"keys/old": "the old key\n"})
        output_of(*command, env=environ)
        (public / "lists/deleted.lst").unlink()
        shutil.rmtree(public / "pages")
        output_of(*command, env=environ)

        (private / "keys/old").rename(private / "keys/new")
        replace(public / balancer.template.name, template.replace("/check", "/hold").replace("inter 1s", "inter 1h"))
        mark = balancer.daemon.mark()
        with subprocess.Popen(command, env=environ) as process:
            balancer.daemon.wait_event("proxy.reloaded", mark)
            process.kill()
        assert balancer.daemon.end() == 0
    files = {
        str(path.relative_to(folder)): {
            "mode": f"{path.stat().st_mode & 0o777:o}",
            "text": path.read_text().replace(str(folder), STATE_DIR) if path.is_file() else None,
        }
        for top in (etc, folder / ".etc.apply")
        for path in sorted((top, *top.rglob("*")))
        if path.suffix != ".log"
    }
    return {"applied-folder.json": json.dumps(files, indent=1) + "\n"}


def record_tags_of_ansible(release, folder):
    """The role has set `rack` and `state`."""
    with patch.dict(os.environ, release.environ), local_fleet(folder) as fleet:
        shutil.rmtree(fleet.home / "roles")
        shutil.copytree(release.tree / "examples/ansible/roles", fleet.home / "roles")
        web = fleet.add("web1", rack="r1", state="ready")
        fleet.run("--limit=web")
        return {"ansible-tags": web.path(TAGS_OF_ANSIBLE).read_text()}


def record_guard(release, folder):
    """web1 is alive. web2 has died, and is written off. The guard holds web3, whose agent alone has died."""
    overrides = folder / "overrides.toml"
    holds = "[policy]\nstable_addresses = true\nhold_s = {0}\nmax_hold_s = {0}\n"
    with ShippedBalancer(folder, release) as balancer:
        balancer.daemon.environ["ROSTERD_OVERRIDES"] = str(overrides)
        overrides.write_text(holds.format(3600))
        balancer.start()
        web1, web2, web3 = (balancer.add_web(name=name) for name in ("web1", "web2", "web3"))
        balancer.wait_served(web1, web2, web3)
        web2.crash()
        web3.agent.kill()
        for name in ("web2", "web3"):
            balancer.daemon.wait_event("member.failed", within=120, member=name)
        overrides.write_text(holds.format(1))
        balancer.wait_gone("web2", 120)
        balancer.wait_converged()
        assert balancer.daemon.end() == 0
    return {"guard.json": (folder / "guard.json").read_text()}


def record_exact_name(release, folder):
    """A machine has joined with `--exact-name`, and another one has taken the name while it was away."""
    with (
        patch.dict(os.environ, release.environ),
        ShippedBalancer(folder, release, KEY) as balancer,
        node_machine(folder / "first") as first,
        node_machine(folder / "second") as second,
    ):
        balancer.start()
        first.join(balancer, "--exact-name")
        first.systemctl("stop")
        second.join(balancer, "--exact-name")
        first.systemctl("start")
        until(first.path(NAME_LOST).exists, "the loss of the name", 60)
        return {file.name: first.path(file).read_text() for file in (SETTINGS, NAME_LOST)}


def container_environ(volume, secret):
    """Return the variables of a new container that stores its keyring in a volume."""
    run = Path(tempfile.mkdtemp(dir=volume))
    (run / "secret").write_text(secret)
    return {
        "NODE_RUN": str(run),
        "NODE_LOGS": str(run / "logs"),
        "NODE_SPOOL": str(run / "spool"),
        "NODE_STATE": str(volume),
        "LOGS_HOST": "",
        "SERF_ENCRYPT_KEY_FILE": str(run / "secret"),
        "SERF_STORED_KEYRING_FILE": str(volume / "keyring"),
    }


def record_keyring(release, folder):
    """The container's secret is KEY, and its agent has changed to ROTATED_KEY."""
    address = free_address()
    release.python("-c", PREPARE_CONTAINER, json.dumps(container_environ(folder, KEY)))
    with balancer_agent(folder, address, KEY, environ=release.environ | {"SERF_KEYRING_FILE": str(folder / "keyring")}):
        for step in (f"-install={ROTATED_KEY}", f"-use={ROTATED_KEY}", f"-remove={KEY}"):
            output_of("serf", "keys", f"-rpc-addr={address}:{RPC_PORT}", step)
    return {name: (folder / name).read_text() for name in ("keyring", "keyring.secret-digest")}


RECORDS = (
    record_messages,
    record_snapshots,
    record_manual_states,
    record_states_of_ports,
    record_away_servers,
    record_late_name,
    record_generated_file,
    record_kept_tables,
    record_lists,
    record_applied_folder,
    record_tags_of_ansible,
    record_guard,
    record_exact_name,
    record_keyring,
)


def freeze(commit):
    with tempfile.TemporaryDirectory() as temporary, clean_environment():
        release = install(commit, Path(temporary))
        (FROZEN / commit).mkdir(exist_ok=True)
        for record in RECORDS:
            for name, text in record(release, Path(tempfile.mkdtemp(dir=temporary))).items():
                (FROZEN / commit / name).parent.mkdir(parents=True, exist_ok=True)
                (FROZEN / commit / name).write_text(text, "utf-8")


if __name__ == "__main__":
    freeze(sys.argv[1])
