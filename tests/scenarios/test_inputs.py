"""Files as people save them, and input past the limits of docs/reference/limits.md, given to the real commands."""

import json
import os
import subprocess
import sys
from pathlib import Path
from urllib.request import urlopen

import pytest

from rosterd.api.members import records_of
from rosterd.errors import MembersFileError, SettingsError
from rosterd.settings import load
from testbed import forked_rosterd
from testbed.balancer import Balancer
from testbed.loopback import free_address
from testbed.serf_agent import SerfAgent
from testbed.shipped import OUTLINE, SHIPPED_SOURCE, server_lines
from tests.support.documented import TREE

MEMORY_CAP = 400 * 1024**2
TEMPLATE = TREE / "haproxy" / "haproxy.cfg.j2"
RECORDING = TREE / "tests" / "fixtures" / "incidents" / "crash.jsonl"
DEEP = "[" * 5000 + "]" * 5000


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("s.toml").write_text(f'[proxy]\ntemplate_file = "{TEMPLATE}"\nstate_dir = "{tmp_path}"\n')
    for name in ("huge", "recording-0.jsonl"):
        Path(name).touch()
        os.truncate(name, 2 * 1024**3)


def rosterd(arguments, piped=b"", **environ):
    done = forked_rosterd.run(arguments.split(), os.environ | {"ROSTERD_SETTINGS": "s.toml"} | environ, piped, 120)
    return done.returncode, done.stdout, done.stderr


def under_memory_cap(arguments, piped=b""):
    done = subprocess.run(
        ["prlimit", f"--data={MEMORY_CAP}", sys.executable, "-m", "rosterd", *arguments.split()],
        input=piped,
        env=os.environ | {"ROSTERD_SETTINGS": "s.toml"},
        capture_output=True,
        timeout=120,
        check=False,
    )
    return done.returncode, done.stdout.decode(), done.stderr.decode()


def member(name, host, status="alive", **tags):
    return {"name": name, "address": f"10.0.0.{host}", "status": status, "tags": {"role": "backend", **tags}}


def servers(configuration):
    """Return the endpoint and the weight of each server by name."""
    lines = [line.split() for line in server_lines(configuration)]
    return {words[1]: (words[2], words[words.index("weight") + 1]) for words in lines}


def test_render_accepts_typed_values_and_names_each_member_that_it_leaves_out():
    settings = Path("s.toml")
    service = '[[services]]\nname = "nodes"\nmax_servers = 3\nhosts = ["bücher.example"]\n'
    settings.write_text(settings.read_text() + service, encoding="utf-8-sig", newline="\r\n")
    rows = [
        member("a", 1, weight=" 50"),
        member("b", 2, state="DRAIN"),
        member("c", 3, "Alive", port=81, **{"port.metrics": "9100/tcp", "state.owner": "ops"}),
        member("d-surplus", 4, state="drain"),
        member("heavy", 5, weight="999"),
        member("gone", 6, "left"),
        member("odd", 7, "up"),
        member("typo", 8, role="bakend"),
        member("lb", 9, role="balancer"),
    ]
    code, output, errors = rosterd("render --members -", json.dumps({"members": rows}).encode("utf-8-sig"))
    assert code == 0, errors
    assert servers(output) == {"a": ("10.0.0.1:3000", "50"), "b": ("10.0.0.2:3000", "0"), "c": ("10.0.0.3:81", "100")}
    assert "xn--bcher-kva.example" in output
    reasons = dict(line.rsplit(": ", 1)[::-1] for line in errors.splitlines())
    wanted = {"d-surplus": "max_servers", "heavy": "'999'", "gone": "is left", "odd": "'up'", "typo": "role=bakend"}
    assert reasons.keys() == wanted.keys()
    assert all(word in reasons[name] for name, word in wanted.items()), errors


def test_render_accepts_the_output_of_serf(tmp_path):
    with SerfAgent(free_address(), tmp_path / "agent", name="web1", tags={"role": "backend", "port": "81"}) as agent:
        listed = agent.command("members", "-format=json")
    code, output, errors = rosterd("render --members -", listed.encode(), ROSTERD_POLICY__NETWORKS='["127.0.0.0/8"]')
    assert (code, errors, servers(output)) == (0, "", {"web1": (f"{agent.address}:81", "100")})


def test_replay_accepts_a_recording_that_windows_saved_as_utf8():
    piped = f"{RECORDING.read_text()}\n".replace("\n", "\r\n").encode("utf-8-sig")
    assert rosterd("replay -", piped) == (0, "10 decisions made again, no differences\n", "")


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
@pytest.mark.parametrize("command", ["replay -", "render --members -", "passwd users ada"])
def test_input_in_utf16_gets_its_remedy(command, encoding):
    code, _, errors = rosterd(command, "{}".encode(encoding))
    assert (code > 0, "save it as UTF-8" in errors) == (True, True), errors


def test_template_in_latin_1_reaches_haproxy_unchanged(tmp_path):
    """Also through a change of servers, a rejected edit, and a start from the last good copy."""
    added = b"    # f\xfcr M\xfcller\n    http-response set-header x-city K\xf6ln\n"
    (tmp_path / "b").mkdir()
    with Balancer(tmp_path / "b", {"reload": {"min_interval_s": 0.1}}) as balancer:
        source = OUTLINE.encode().replace(b"frontend traffic\n", b"frontend traffic\n" + added)
        balancer.template.write_bytes(source)
        balancer.start()
        balancer.wait_served(balancer.add_web())
        assert balancer.get()[2].get("x-city") == "K\xf6ln"
        assert balancer.daemon.command("check").returncode == 0
        mark = balancer.daemon.mark()
        balancer.template.write_bytes(source.replace(added, b"    K\xf6ln\n"))
        balancer.daemon.wait_event("config.candidate_rejected", mark)
        with urlopen(f"http://{load(balancer.daemon.settings_file).admin.listen}/", timeout=30) as page:
            assert b"edit rejected" in page.read()
        balancer.restart_daemon()
        balancer.wait_served(balancer.add_web())
        assert balancer.get()[2].get("x-city") == "K\xf6ln"


def test_spaces_after_a_tag_are_named_as_the_cause_of_broken_rules():
    Path("t.j2").write_text(SHIPPED_SOURCE.replace("\n", " \n"))
    code, _, errors = rosterd("check", ROSTERD_PROXY__TEMPLATE_FILE="t.j2")
    first = next(line for line in errors.splitlines() if "warning: " not in line)  # other tests may have its ports
    assert (code, "remove trailing whitespace" in first) == (4, True), errors


@pytest.mark.parametrize(
    ("arguments", "code", "words"),
    [
        ("render --members huge", 8, "larger than 32 MiB"),
        ("replay huge", 11, "larger than 512 MiB"),
        ("replay /dev/zero", 11, "a line is larger than 64 MiB"),
        ("record out", 11, "recording-0.jsonl: cannot be read: it is larger than 256 MiB"),
        ("check --settings huge", 3, "larger than 4 MiB"),
    ],
)
def test_huge_input_is_refused_under_a_memory_cap(arguments, code, words):
    found, _, errors = under_memory_cap(arguments)
    assert (found, len(errors.splitlines()), words in errors) == (code, 1, True), errors


def test_small_file_that_would_fill_the_memory_when_parsed_is_refused():
    code, _, errors = under_memory_cap("render --members -", f"[{'[],' * 10_000_000}0]".encode())
    assert (code, "more than 4,000,000 keys and values" in errors) == (8, True), errors


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (DEEP, "nested more than 32 levels"),
        (json.dumps({"members": [0] * 65_537}), "the limit is 65,536"),
        ('{"format": 2, "nodes": []}', "has format 2"),
    ],
    ids=["deep", "many", "newer"],
)
def test_error_in_a_members_file_names_the_cause(text, words):
    with pytest.raises(MembersFileError, match=words):
        records_of(text, "m.json")


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (f"a = {DEEP}", "nested more than 32 levels"),
        (f"{'a.' * 600}a = 1", "nested more than 32 levels"),
        (f"services = [{'{},' * 10_001}]", "there are 10,001, and the limit is 10,000"),
        ("[admin]\nlisten =\u00a0'a:1'", "found no-break space"),
        ("[admin]\nlisten = \u201ca:1\u201d", "found left double quotation mark"),
        ("[admin]\nhosts = ['bü cher.example']", "is not a host name"),
    ],
    ids=["deep lists", "deep keys", "services", "no-break space", "curly quotes", "host"],
)
def test_error_in_the_settings_names_the_cause(text, words):
    Path("s.toml").write_text(text)
    with pytest.raises(SettingsError) as refused:
        load(Path("s.toml"))
    (problem,) = refused.value.problems
    assert words in problem


def test_variable_that_is_nested_too_deeply_is_refused(monkeypatch):
    monkeypatch.setenv("ROSTERD_SERVICES", DEEP)
    with pytest.raises(SettingsError, match=r"ROSTERD_SERVICES: .*nested more than 32 levels"):
        load(None)


def test_host_names_are_converted_as_browsers_do():
    hosts = "['*.Bücher.example', 'straße.example', ' www.example.org ']"
    Path("s.toml").write_text(f"admin.hosts = ['bücher.example']\nservices = [{{ name = 'a', hosts = {hosts} }}]")
    settings = load(Path("s.toml"))
    assert settings.services[0].hosts == ("*.xn--bcher-kva.example", "xn--strae-oqa.example", "www.example.org")
    assert settings.admin.hosts == ("xn--bcher-kva.example",)
