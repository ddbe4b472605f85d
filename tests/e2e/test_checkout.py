"""How `rosterctl` reads a project through the real Compose. No host is needed."""

from pathlib import Path

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.checkout import Checkout, Selection
from rosterd_ctl.project.model import Storage
from rosterd_ctl.project.sources import Sources
from testbed.containers.lab import needs_lab

pytestmark = needs_lab

PROJECT = """name: shop
x-rosterd: {hosts: [ssh://web1]}
secrets: {key: {environment: KEY}}
services:
  web:
    image: app
    secrets: [key]
    environment: ["KEY=${KEY}", OPTIONAL]
    volumes: ["./data:/a", "${PWD}/data/in:/b:ro", "/srv:/c", "./compose.yaml:/d:ro"]
    x-rosterd: {hosts: [ssh://web2]}
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text(PROJECT)
    Path(".env").write_text("KEY='a$b'\n")


def test_named_file_is_read_without_its_override():
    Path("compose.override.yaml").write_text("services: {web: {environment: [DEBUG=1]}}")
    checkout = Checkout(Selection([Path("compose.yaml")]))
    targets, config, written = checkout.read()
    sources = Sources(config, written, checkout.variable)
    assert targets.urls == ["ssh://web1", "ssh://web2"]
    assert config["services"]["web"]["environment"] == {"KEY": "a$b", "OPTIONAL": None}
    assert [each.store for each in sources.mounts["web"]] == [
        (Storage.DATA, "data"),
        (Storage.DATA, "data/in"),
        (Storage.PATH, "/srv"),
        (Storage.SHIPPED, "compose.yaml"),
        (Storage.SHIPPED, "key"),
    ]
    assert b"a$b\0" in sources.archives[sources.mounts["web"][-1].digest]


@pytest.mark.parametrize(
    ("file", "text", "cause"),
    [
        ("compose.override.yaml", "services: {}", "-f compose.yaml"),
        (".env", "", "KEY"),
        (".env", "KEY=1\nCOMPOSE_PROJECT_NAME=dev", "-p"),
        (".env", "KEY=1\nCOMPOSE_PROFILES=debug", "--profile"),
        ("compose.yaml", PROJECT.replace("hosts: [ssh://web2]", "kind: php"), "one of app"),
        ("compose.yaml", PROJECT.replace("hosts: [ssh://web2]", "snapshot: [a]"), "true, false"),
        ("compose.yaml", PROJECT.replace("name: shop", ""), "name:"),
        ("compose.yaml", PROJECT.replace("x-rosterd", "x-roster"), "write x-rosterd"),
        ("compose.yaml", PROJECT.replace("hosts", "host"), "use hosts"),
        ("compose.yaml", PROJECT.replace("[ssh://web1]", "ssh://web1"), "a list"),
    ],
    ids=lambda value: value[:24].replace("\n", " "),
)
def test_development_settings_and_slips_are_refused(file, text, cause):
    Path(file).write_text(text)
    with pytest.raises(Refused, match=cause):
        Checkout(Selection()).read()
