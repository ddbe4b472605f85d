"""How `rosterctl` reads a project through the real Compose. No host is needed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from rosterd_ctl.checks.unapplied import misplaced_keys
from rosterd_ctl.errors import Refused
from rosterd_ctl.project.checkout import Checkout, Selection
from rosterd_ctl.project.model import External, Storage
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
    for name in ("KEY", "OPTIONAL", "PARTS", "STAGE"):  # Compose would prefer the caller's values
        monkeypatch.delenv(name, raising=False)
    Path("compose.yaml").write_text(PROJECT)
    Path(".env").write_text("KEY='a$b'\n")


@pytest.mark.parametrize(("listed", "active"), [("[]", []), ("[web, idle, extra, typo]", ["web", "typo"])])
def test_data_list_may_have_services_that_do_not_run(listed, active):
    idle = "  idle: {image: app, scale: 0}\n  extra: {image: app, profiles: [extra]}\n"
    Path("compose.yaml").write_text(PROJECT.replace("[ssh://web1]", f"[ssh://web1], data: {listed}") + idle)
    _, config, _ = Checkout(Selection()).read()
    assert config["x-rosterd"]["data"] == active


def test_keys_below_deploy_are_found():
    deploy = "    deploy: {labels: [rosterd.hosts=shop], x-rosterd: {kind: app}}\n"
    Path("compose.yaml").write_text(PROJECT + deploy)
    _, _, written = Checkout(Selection()).read()
    assert len(list(misplaced_keys(written))) == 2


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


@pytest.mark.parametrize("value", ["", '""', "'' # the branch", "\r", "${STAGE}", None])
def test_empty_name_is_refused_unless_an_option_gives_one(monkeypatch, value):
    """None stands for the shell."""
    if value is None:
        monkeypatch.setenv("COMPOSE_PROJECT_NAME", "")
    files = [Path("branch.env")]
    files[0].write_text("KEY=1\n" if value is None else f"COMPOSE_PROJECT_NAME={value}\nKEY=1\n")
    with pytest.raises(Refused, match="is empty"):
        Checkout(Selection(env_files=files)).targets()
    assert Checkout(Selection(name="pr7", env_files=files)).targets().name == "pr7"


def test_name_may_come_from_another_variable(monkeypatch):
    monkeypatch.setenv("STAGE", "pr7")
    Path("branch.env").write_text("KEY=1\nCOMPOSE_PROJECT_NAME=${STAGE}\n")
    assert Checkout(Selection(env_files=[Path("branch.env")])).targets().name == "pr7"


@pytest.mark.parametrize(
    ("file", "text", "place"),
    [
        (".env", "# the key\nKEY=top$hush", ".env, line 2"),
        (".env", "KEY=top${hush", ".env"),
        (".env", "KEY=top${hush?}", ".env"),
        (".env", 'KEY="tophush', ".env: line"),
        (".env", "KEY=top\nhush!", ".env: line 2"),
        ("compose.yaml", PROJECT.replace("OPTIONAL", "A=top$hush"), "compose.yaml, line 8"),
        ("compose.yaml", PROJECT.replace("OPTIONAL", "'A=top${hush'"), "services.web.environment"),
        ("compose.yaml", PROJECT.replace("OPTIONAL", "A=top$hush") + "    slip: 1", "slip"),
        ("compose.yaml", PROJECT + "    env_file: web.env", "web.env, line 1"),
    ],
    ids=range(9),
)
def test_refusal_has_the_place_and_no_part_of_a_value(file, text, place):
    Path("web.env").write_text("A=$hush\n")
    Path(file).write_text(text)
    with pytest.raises(Refused, match=place) as refusal:
        Checkout(Selection()).read()
    assert "hush" not in str(refusal.value)


@pytest.mark.parametrize(
    ("mark", "encoding", "remedy"),
    [
        ("\ufeff", "utf-16-le", "UTF-16"),
        ("\ufeff", "utf-16-be", "UTF-16"),
        ("", "utf-16-le", "UTF-16"),
        ("\xe4", "latin-1", "NAME=VALUE"),
    ],
    ids=range(4),
)
def test_env_file_in_another_encoding_gets_its_remedy(mark, encoding, remedy):
    Path(".env").write_text(f"{mark}KEY=hush\r\n", encoding)
    with pytest.raises(Refused, match=rf"\.env.*{remedy}") as refusal:
        Checkout(Selection()).read()
    assert "KEY" not in str(refusal.value).replace(r"\x00", "")


def test_value_is_the_same_in_any_locale():
    Path(".env").write_text("KEY=Zürich", "utf-8")
    script = "from rosterd_ctl.project.checkout import *; print(ascii(Checkout(Selection()).variable('KEY')))"
    printed = subprocess.check_output([sys.executable, "-Xutf8=0", "-c", script], env=os.environ | {"LC_ALL": "C"})
    assert printed.decode().strip() == ascii("Zürich")


def test_variables_may_come_from_a_pipe():
    reading, writing = os.pipe()
    os.write(writing, b"KEY=piped\n")
    os.close(writing)
    checkout = Checkout(Selection(env_files=[Path(f"/dev/fd/{reading}")]))
    os.close(reading)
    _, config, _ = checkout.read()
    assert config["services"]["web"]["environment"]["KEY"] == checkout.variable("KEY") == "piped"


@pytest.mark.parametrize(
    ("file", "variables"), [("compose.override.yaml", ""), ("more.yaml", "COMPOSE_FILE=compose.yaml:more.yaml")]
)
def test_ssh_key_of_a_build_is_read_with_the_files_that_compose_implies(file, variables):
    Path("compose.yaml").write_text("services: {web: {build: {context: ., ssh: [git=./key]}}}")
    Path(file).write_text("services: {web: {build: {target: live}}}")
    Path(".env").write_text(variables)
    _, config, _ = Checkout(Selection()).read()
    assert config["services"]["web"]["build"]["target"] == "live"


def test_external_names_are_read_without_the_secrets_and_also_if_unused():
    Path(".env").write_text("STAGE=live\n")
    volumes = """volumes:
  db: {external: true, name: "${STAGE}_db"}
  bare: {external: true}
  older: {external: {name: older_form}}
  own: {external: false}
  plain:
networks: {proxy: {external: true, name: "${COMPOSE_PROJECT_NAME}-proxy"}}
"""
    Path("compose.yaml").write_text(PROJECT.replace("${KEY}", "${KEY:?}") + volumes)
    assert Checkout(Selection()).external("shop") == External(("bare", "live_db", "older_form"), ("shop-proxy",))


@pytest.mark.parametrize("dotted", ["x-rosterd.hosts: [ssh://web1]", "x-rosterd.snapshot: true"])
def test_advice_on_a_dotted_key_can_be_pasted(dotted):
    right = (
        "name: shop\nx-rosterd: {hosts: [ssh://web1]}\n"
        "services:\n  web:\n    image: app\n    x-rosterd: {snapshot: true}\n"
    )
    Path("compose.yaml").write_text(right)
    expected = Checkout(Selection()).read()
    wrong = right.replace(f"x-rosterd: {{{dotted.partition('.')[2]}}}", dotted)
    Path("compose.yaml").write_text(wrong)
    (message,) = Checkout(Selection()).targets().dotted_keys
    Path("compose.yaml").write_text(wrong.replace(dotted, message.split("`")[1]))
    assert Checkout(Selection()).read() == expected


def test_keys_that_an_included_file_loses_are_named():
    Path("parts").mkdir()
    Path("compose.yaml").write_text(PROJECT + 'include: ["${PARTS:-parts}/all.yaml"]\n')
    Path("parts/all.yaml").write_text("include: [{path: [db.yaml]}]\nx-rosterd: {hosts: [ssh://replaced]}\n")
    Path("parts/db.yaml").write_text("x-rosterd: {data: [db]}\nservices: {db: {image: db, x-rosterd: {kind: data}}}\n")
    targets, config, _ = Checkout(Selection()).read()
    assert ["parts/db.yaml" in message and "`data: [db]`" in message for message in targets.lost_keys] == [True]
    assert config["services"]["db"]["x-rosterd"] == {"kind": "data"}


def test_services_of_other_profiles_are_read_with_their_keys():
    migrate = "  migrate: {image: app, profiles: [tools], env_file: absent.env, x-rosterd: {kind: migration}}\n"
    Path("compose.yaml").write_text(PROJECT + migrate)
    inactive = Checkout(Selection()).inactive_definitions(["web"])
    assert {name: service["x-rosterd"] for name, service in inactive.items()} == {"migrate": {"kind": "migration"}}
