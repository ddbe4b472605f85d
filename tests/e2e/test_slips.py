"""Common slips on a real host: rosterctl names the cause, and does not end with a bare "done"."""

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab, needs_lab
from testbed.containers.quick_start import failed
from tests.e2e.readme import PYTHON, add_host, containers, until_served, write_project

pytestmark = [needs_lab, pytest.mark.release]


def site(name: str, **keys: object) -> dict[str, object]:
    return {"app": {"image": "my-app", "labels": [f"rosterd.hosts={name}"], **keys}}


def messages(host: Host, command: str, exit_code: int = 0) -> str:
    done = host.attempt(command)
    print(f"$ {command}\n{done.stderr}")  # noqa: T201  shown if the test fails
    assert done.returncode == exit_code
    return done.stderr


def test_failed_deploy_says_where_the_app_listens(lab: Lab, web: Host) -> None:
    write_project(web, "blog", site("blog"))
    web.run("cd blog; rosterctl deploy")
    until_served(lab, web, 1, "blog")
    with lab.stranger.traffic(web.address, "blog") as responses:
        for address, port in (("127.0.0.1", 8000), ("0.0.0.0", 4321)):  # noqa: S104  in a container
            code = f"import socket, time; server = socket.create_server(('{address}', {port})); time.sleep(600)"
            write_project(web, "blog", site("blog", command=[*PYTHON, code], stop_signal="SIGKILL"))
            said = messages(web, "cd blog; rosterctl deploy --wait 8", 1)
            assert f"listens on {address}:{port}" in said
            assert "--wait" not in said
    assert not failed(responses)


def test_restart_names_an_edit_of_the_variables_that_a_deploy_then_applies(web: Host) -> None:
    write_project(web, "wiki", site("wiki", env_file=".env"))
    web.run("cd wiki; echo 'TOKEN=old$$1' >.env; rosterctl deploy")
    assert "warning: this checkout" not in messages(web, "cd wiki; rosterctl restart --watch 0")
    said = messages(web, "cd wiki; echo TOKEN=s3cret >.env; rosterctl restart --watch 0")
    assert ("TOKEN" in said, "s3cret" in said) == (True, False)
    web.run("cd wiki; rosterctl deploy --yes --watch 0")
    show = f"""{" ".join(PYTHON)} 'import os, sys; print(os.environ["TOKEN"] + sys.stdin.read())'"""
    for command in ("exec", "run"):
        assert web.run(f"cd wiki; rosterctl {command} app {show} <&-") == "s3cret\n"


def test_dotted_key_stops_only_a_first_deploy(web: Host) -> None:
    dotted = site("news", **{"x-rosterd.kind": "site"})
    write_project(web, "news", dotted)
    assert "`x-rosterd: {kind: site}`" in messages(web, "cd news; rosterctl deploy --yes", 2)
    assert not containers(web, "news")
    write_project(web, "news", site("news"))
    web.run("cd news; rosterctl deploy")
    write_project(web, "news", dotted)
    assert "`x-rosterd: {kind: site}`" in messages(web, "cd news; rosterctl deploy --watch 0")


def test_new_host_gets_no_balancer_from_a_wrong_file(lab: Lab) -> None:
    host = add_host(lab, "spare")
    write_project(host, "news", site("news"), **{"x-rosterd.hosts": ["ssh://web"]})
    assert "x-rosterd.hosts" in messages(host, "cd news; rosterctl setup --yes", 2)

    host.run("cd shop; rosterctl setup; rosterctl backup >../backup; rosterctl leave --purge; mkdir -p rosterd")
    settings = host.home / "shop" / "rosterd" / "rosterd.toml"
    settings.write_text("[proxy]\nmaxcon = 100\n")
    for command in ("restore", "restore --settings rosterd", "init"):
        assert "maxcon" in messages(host, f"cd shop; rosterctl {command} <../backup", 2)
        assert not host.docker("ps", "--all", "--quiet")
    settings.write_text("[proxy]\nmaxconn = 100\n")
    host.run("cd shop; rosterctl restore <../backup; rosterctl deploy")
    until_served(lab, host, 1)
