"""Each release runs with its own shipped files, and is upgraded under load. The last one is also rolled back."""

import json
import re
import subprocess
import urllib.request

import pytest
from prometheus_client.parser import text_string_to_metric_families

from rosterd import __version__
from testbed.balancer import ADMIN_PORT, PROGRAM
from tests.compat.releases import IN_ORDER, LAST, PRESENT, RUNTIME_PORT, V0_1, ShippedBalancer, sparing
from tests.support.certificate import Certificate

WITHOUT_HTTPS = {V0_1}


def paths(value, path=""):
    """Return the paths of all fields of a JSON value."""
    if isinstance(value, list):
        return {found for each in value for found in paths(each, path)}
    if isinstance(value, dict):
        return {path} | {found for name, each in value.items() for found in paths(each, f"{path}.{name}")}
    return {path}


WITHDRAWN = ()
"""Patterns of the fields and series that are gone on purpose. The changelog names each."""


def served(balancer):
    """Return the fields and the series that the daemon serves."""
    fields = {found for route in ("/v1/status", "/v1/members") for found in paths(balancer.daemon.get(route), route)}
    with urllib.request.urlopen(f"http://{balancer.address}:{ADMIN_PORT}/metrics", timeout=30) as response:
        samples = [
            each for family in text_string_to_metric_families(response.read().decode()) for each in family.samples
        ]
    return fields | {
        f"{each.name} {sorted(each.labels.items() - {('version', each.labels.get('version'))})}"
        for each in samples
        if "le" not in each.labels
    }


def serve_https(balancer, folder):
    """Turn HTTPS on, and return a function that sends a request to it."""
    certificate = Certificate.make(balancer.directory, "site.example", balancer.address)
    (folder / "site.pem").write_text(certificate.bundle)
    keys = {"CERTIFICATES": str(folder), "BIND": f"{balancer.address}:8443", "REDIRECT": "false"}
    balancer.daemon.environ |= {f"ROSTERD_TLS__{key}": value for key, value in keys.items()}

    def status():
        context = certificate.client_context()
        with urllib.request.urlopen(f"https://{balancer.address}:8443/", timeout=30, context=context) as response:
            return response.status

    return status


def check_new_commands(balancer, release, node):
    assert balancer.command(PRESENT, "plan").stdout.startswith(("nothing", "reload"))
    assert node.name in balancer.succeed(PRESENT, "render")
    assert node.name in balancer.succeed(PRESENT, "members")
    assert f"daemon {release.version}" in balancer.succeed(PRESENT, "version", "--running")
    balancer.succeed(PRESENT, "events")
    for state in ("drain", "ready"):
        balancer.succeed(PRESENT, state, node.name, "--timeout", "30")
    balancer.wait_served(node)
    for arguments in [("status",), ("top", "-n", "1"), ("explain", node.name), ("balancers",)]:
        balancer.succeed(PRESENT, *arguments)
    assert node.name not in balancer.succeed(PRESENT, "members", "--state", "failed")


def check_old_commands(balancer, release, node):
    views = ("members",), ("events",), ("status",), ("status", "--unhealthy"), ("top", "-n", "1"), ("balancers",)
    for arguments in [*views, ("render",), ("explain", node.name)]:
        balancer.succeed(release, *arguments)
    assert balancer.command(release, "plan").stdout.startswith(("nothing", "reload"))


def check_old_names(balancer, commit, mark, was_noted):
    """The first release's files have old names, and each gives one warning."""
    assert balancer.daemon.only_event("daemon.ready", mark)
    acts = balancer.succeed(PRESENT, "events", "--acts", "--json").splitlines()
    assert [json.loads(line)["event"] for line in acts] == ([] if was_noted else ["server.manual_state_set"])
    keys = ["proxy.errors_503_file", "proxy.errors_503_file", "proxy.retry", "proxy.check_spread_s"]
    expected = sorted([*keys, "ROSTERD_PROXY__ERRORS_503_FILE"]) if commit == V0_1 else []
    balancer.until(lambda: len(balancer.daemon.events("config.name_deprecated", mark)) >= len(expected), "warnings")
    assert sorted(each["old"] for each in balancer.daemon.events("config.name_deprecated", mark)) == expected


def check_recording(balancer, writer, reader):
    recording = balancer.succeed(writer, "record", "-")
    command = [*(reader.program or PROGRAM), "replay", "--json", "-"]
    done = subprocess.run(command, input=recording, capture_output=True, text=True, timeout=90, check=False)
    assert done.returncode in {0, 1}, done.stderr  # another version may decide otherwise
    assert json.loads(done.stdout)["decisions"] == recording.count("\n") - 1 > 2


@pytest.mark.parametrize("commit", sparing(IN_ORDER))
def test_no_request_fails_and_no_file_is_edited_in_upgrade_and_rollback(tmp_path_factory, commit, release):
    with ShippedBalancer(tmp_path_factory.mktemp("b"), release) as balancer:
        https = serve_https(balancer, tmp_path_factory.mktemp("tls")) if commit not in WITHOUT_HTTPS else None
        balancer.start()
        nodes = [balancer.add_node(release) for _ in range(3)]
        balancer.wait_served(*nodes)
        manual = nodes.pop()
        balancer.haproxy.ask(f"set server nodes/{manual.name} state maint")
        balancer.until(lambda: balancer.daemon.server(manual.name)["state"] == "maint", "the manual state")
        balancer.wait_converged()
        offered, master = served(balancer), balancer.haproxy.pid

        def check_serving():
            nodes.append(balancer.add_web())
            balancer.wait_served(*nodes)
            assert balancer.running_server(manual.name).state.value == "maint"
            assert not balancer.daemon.status()["blueprint"]["error"]
            balancer.until(lambda: balancer.accepts(RUNTIME_PORT), "the runtime port")
            assert https is None or https() == 200

        with balancer.traffic(rate=50) as load:
            balancer.succeed(PRESENT, "check")
            if commit == LAST:
                check_new_commands(balancer, release, nodes[0])
            if commit != V0_1:
                check_recording(balancer, release, PRESENT)

            # From 0.9.0 on the manual state is stored, so the next daemon does not log it as a new act.
            was_noted = (balancer.directory / "manual-states.json").exists()
            mark = balancer.switch_to(PRESENT)
            assert balancer.daemon.status()["version"] == __version__
            assert balancer.daemon.status()["reloads"] <= 1
            check_serving()
            check_old_names(balancer, commit, mark, was_noted)
            if commit == LAST:
                lost = offered - served(balancer)
                assert sorted(each for each in lost if not any(re.search(gone, each) for gone in WITHDRAWN)) == []
                check_old_commands(balancer, release, nodes[0])
                check_recording(balancer, PRESENT, release)

                balancer.switch_to(release)
                assert balancer.daemon.status()["version"] == release.version
                check_serving()
                check_recording(balancer, release, release)
        print(f"{commit}: {len(load.samples)} requests, none failed")  # noqa: T201
        assert balancer.haproxy.pid == master
        assert [line for line in balancer.daemon.log.splitlines() if '"level": "error"' in line] == []
        for file in (balancer.daemon.settings_file, balancer.template):
            assert file.read_bytes() == (release.tree / "haproxy" / file.name).read_bytes()
