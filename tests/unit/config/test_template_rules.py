"""Rules for templates: each broken rule is reported with its line and a remedy."""

from pathlib import Path

import pytest

from rosterd.config.ignored_settings import ignored_settings
from rosterd.config.templates.template import Part
from rosterd.config.templates.template_rules import broken_rules
from rosterd.settings import ProxySettings, ServiceSettings, Settings, TlsSettings, load
from tests.support.rendering import blueprint_of, compile_template, render, trial

TREE = Path(__file__).resolve().parents[3]
TEMPLATES = sorted((*TREE.glob("examples/*/haproxy.cfg.j2"), TREE / "haproxy" / "haproxy.cfg.j2"))
PROXY = ProxySettings()
SERVICES = (
    ServiceSettings(name="nodes"),
    ServiceSettings(name="shop", hosts=("shop.example",)),
    ServiceSettings(name="db", mode="tcp", bind=":5432"),
)
SOCKET = "    stats socket {{ proxy.runtime_socket }} mode 660 level admin expose-fd listeners\n"
HEADING = "{{ 'listen' if service.mode == 'tcp' else 'backend' }} {{ service.name }}\n"
ADDRESS = "{{ '[%s]' % server.address if server.address.version == 6 else server.address }}:{{ server.port }}"
WEIGHT = 'weight {{ 0 if server.state.value == "drain" else server.weight }}'
OFF = "{% if server.state.value == 'maint' %} disabled{% endif %}"
LINE = f"    server {{{{ server.name }}}} {ADDRESS} id {{{{ server.id }}}} {WEIGHT}{OFF}\n\n"
GOOD = (
    "global\n    description rosterd:{{ structure }}\n"
    + SOCKET
    + "{% for service in services %}\n"
    + HEADING
    + "{% for server in service.servers %}\n"
    + LINE
    + "{% endfor %}\n{% endfor %}\n"
)


def broken(source: str, *parts: Part, services: tuple[ServiceSettings, ...] = SERVICES) -> tuple[str, ...]:
    """Return the messages about a template."""
    template = compile_template(source, "t.j2", parts)
    return broken_rules(template, trial(template, PROXY, services), PROXY, services)


def test_correct_template_breaks_no_rule() -> None:
    assert broken(GOOD) == ()


def test_quoted_words_break_no_rule() -> None:
    """HAProxy reads the same section, keyword and name."""
    quoted = GOOD.replace("    server {{ server.name }}", '    "server" "{{ server.name }}"')
    assert broken(quoted.replace("}} {{ service.name }}\n", '}} "{{ service.name }}"\n')) == ()


@pytest.mark.parametrize("path", TEMPLATES, ids=lambda path: path.parent.name)
def test_shipped_templates_break_no_rule(path: Path) -> None:
    """Each template is tried with the settings beside it."""
    settings = load(path.with_name("rosterd.toml"))
    template = compile_template(path.read_text(encoding="utf-8"), str(path))
    found = trial(template, settings.proxy, settings.services)
    assert broken_rules(template, found, settings.proxy, settings.services) == ()


@pytest.mark.parametrize("path", TEMPLATES, ids=lambda path: path.parent.name)
def test_shipped_templates_open_no_runtime_api_on_a_port(path: Path) -> None:
    """HAProxy would execute commands sent by web pages.

    If the settings name the port, the daemon listens there instead.
    """
    settings = load(path.with_name("rosterd.toml"))
    assert settings.proxy.runtime_bind is None
    proxy = settings.proxy.model_copy(update={"runtime_bind": "127.0.0.1:9999"})
    template = compile_template(path.read_text(encoding="utf-8"), str(path))
    lines = [line.split() for line in render(template, "s", proxy, settings.services, ()).splitlines()]
    sockets = [words[2] for words in lines if words[:2] == ["stats", "socket"]]
    assert sockets == [str(settings.proxy.runtime_socket)]


def test_runtime_port_is_not_opened_by_a_template_of_an_older_version() -> None:
    """The daemon listens on the port instead."""
    source = "{% if proxy.runtime_bind %}stats socket {{ proxy.runtime_bind }} level admin{% endif %}"
    proxy = PROXY.model_copy(update={"runtime_bind": "127.0.0.1:9999"})
    assert "9999" not in render(compile_template(source, "t.j2"), "s", proxy, (), ())


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (" id {{ server.id }}", "", "t.j2:7: a server line has no `id`: write `id {{ server.id }}` (line "),
        (f" {WEIGHT}", "", "t.j2:7: a server line has no `weight`: write `weight {{ 0 if "),
        (
            "id {{ server.id }}",
            "id {{ loop.index }}",
            "t.j2:7: a server line has id 1 instead of 1001 (state ready): ",
        ),
        (WEIGHT, "weight 100", "t.j2:7: a server line has weight 100 instead of 37 (state ready): write `weight"),
        (
            WEIGHT,
            "weight {{ server.weight }}",
            "t.j2:7: a server line has weight 53 instead of 0 (state drain): write `weight",
        ),
        (
            "server {{ server.name }}",
            "server web{{ loop.index }}",
            "t.j2:7: a server line that depends on servers has the name of none: write one line for each",
        ),
        (
            ":{{ server.port }}",
            ":80",
            "t.j2:7: a server line has another address or port than 192.0.2.11 port 20001: write `{{ server.address",
        ),
        (ADDRESS, "{{ server.name }}:{{ server.port }}", "t.j2:7: a server line has another address or port than"),
        (OFF, "", "t.j2:7: a server in state maint is not `disabled`: write `disabled` where"),
        (OFF, " disabled", "t.j2:7: a server in state ready is `disabled`: write `disabled` where"),
        (
            LINE,
            f"    default-server disabled\n{LINE}",
            "t.j2:8: a server in state ready is `disabled` by its `default-server` line: write `disabled` where",
        ),
        (
            "id {{ server.id }}",
            "id {{ server.id }} id {{ loop.index }}",
            "t.j2:7: a server line has id 1 instead of 1001 (state ready): ",
        ),
        ("level admin ", "", "t.j2:3: the runtime socket lacks `level admin`: write `stats socket"),
        ("{{ service.name }}\n", "{{ service.name }}s\n", "t.j2: service nodes has no section: write `backend {{ serv"),
        (LINE, LINE + LINE, "t.j2: a server has a second line: write one for each server (line 9 of the text"),
        (
            "in service.servers %}",
            "in service.servers if server.state.value == 'ready' %}",
            "t.j2: a server has no line (state drain, address 192.0.2.12): write `{{ server.line }}`",
        ),
        (LINE, "", "t.j2: a server has no line (state ready, address 192.0.2.11): write `{{ server.line }}`"),
        (
            "in service.servers %}",
            "in service.servers if server.weight not in (211, 53) %}",
            "t.j2: a server has no line (state ready, address 2001:db8::11): write `{{ server.line }}`",
        ),
        (
            LINE,
            "    {{ server.line }} weight 5\n",
            "t.j2:7: a server line has weight 5 instead of 37 (state ready): remove",
        ),
        (
            "in service.servers %}",
            "in services[0].servers %}",
            "t.j2:7: a server line that depends on servers has the name of none",
        ),
    ],
    ids=lambda text: text.partition("\n")[0][:30],
)
def test_broken_rule_is_reported_with_its_line_and_a_remedy(old: str, new: str, expected: str) -> None:
    """The message names the line of the template if it is unambiguous, the line of the text, and the text to write."""
    assert old in GOOD
    sentences = broken(GOOD.replace(old, new))
    found = [sentence for sentence in sentences if sentence.startswith(expected)]
    assert found, "\n".join(sentences)
    is_missing = any(words in expected for words in ("has no section", "has no line"))
    assert all((" of the text with sample servers: " in sentence) is not is_missing for sentence in found)


def test_each_rule_is_reported_once_for_a_line() -> None:
    """The sample servers of three services break the same rule. A missing section is reported for each service."""
    (number,) = broken(GOOD.replace(" id {{ server.id }}", ""))
    assert "has no `id`" in number
    sentences = broken(GOOD.replace("{{ service.name }}\n", "{{ service.name }}s\n"))
    assert [sentence.split(":")[1] for sentence in sentences] == [
        f" service {name} has no section" for name in ("nodes", "shop", "db")
    ]


@pytest.mark.parametrize("rest", ["{{ server.port }} check", "80 weight 5", "{{ server.port }} id {{ server.id }}"])
def test_hand_written_line_gets_one_error_that_names_the_whole_line(rest: str) -> None:
    (sentence,) = broken(GOOD.replace(LINE, f"    server {{{{ server.name }}}} {{{{ server.address }}}}:{rest}\n"))
    assert sentence.startswith("t.j2:7: ")
    assert "write `{{ server.line }}`" in sentence


def test_options_behind_the_whole_line_get_an_error_each() -> None:
    sentences = broken(GOOD.replace(LINE, "    {{ server.line }} weight 5 disabled\n"))
    assert ("remove `weight 5`" in sentences[0], "is `disabled`" in sentences[1]) == (True, True)


def test_agent_check_and_zone_preference_cannot_be_combined() -> None:
    """Both set weights, so the weights changed by the agents would cause endless reloads."""
    source = GOOD.replace(" id {{", " agent-check agent-port 8001 id {{")
    web = ServiceSettings(name="web", prefer="zone")
    assert broken(source, services=(ServiceSettings(name="web"),)) == ()
    (sentence,) = broken(source, services=(web,))
    assert "service web has `prefer` in the settings, and its servers have an agent check: leave one" in sentence


def test_template_without_the_counters_file_is_reported_if_the_setting_needs_it() -> None:
    keeping = Settings(proxy=ProxySettings(keep_counters=True))
    (problem,) = blueprint_of(keeping, compile_template(GOOD, "t.j2")).broken_rules
    assert problem.startswith("t.j2: proxy.keep_counters is set, and section global does not name the file")
    line = 'stats-file "{{ proxy.counters_file }}"'
    good = compile_template(GOOD.replace("global\n", f"global\n{line}\n"), "t.j2")
    assert blueprint_of(keeping, good).broken_rules == ()


def test_template_that_does_not_use_the_certificates_is_reported() -> None:
    """An older or customised template would leave out HTTPS without a message."""
    with_tls = Settings(tls=TlsSettings(certificates=Path("/tls")))
    (problem,) = blueprint_of(with_tls, compile_template(GOOD, "t.j2")).broken_rules
    assert problem.startswith(
        "t.j2: tls.certificates is set, and no line serves HTTPS with them: write `bind {{ tls.bind"
    )
    bind = "    bind {{ tls.bind }} ssl crt {{ tls.default_file }} crt {{ tls.folder }}\n"
    serving = compile_template(f"{GOOD}{{% if tls %}}frontend https\n{bind}{{% endif %}}", "t.j2")
    assert blueprint_of(with_tls, serving).broken_rules == ()
    over_tcp = with_tls.model_copy(update={"services": SERVICES[2:]})
    assert blueprint_of(over_tcp, compile_template(GOOD, "t.j2")).broken_rules == ()


def test_line_of_the_rendered_text_is_quoted() -> None:
    """The number is that of the text with sample servers."""
    (sentence, *_) = broken(GOOD.replace(" id {{ server.id }}", ""))
    assert sentence.endswith(
        "(line 8 of the text with sample servers: server sample-nodes-ready 192.0.2.11:20001 weight 37)"
    )


def test_line_in_an_included_file_is_reported_with_that_file() -> None:
    """The template that includes the file has no such line."""
    part = Part("servers.j2", LINE.replace(" id {{ server.id }}", ""), "p/servers.j2")
    (sentence, *_) = broken(GOOD.replace(LINE, '{% include "servers.j2" %}\n'), part)
    assert sentence.startswith("p/servers.j2:1: a server line has no `id`")


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("server {{ server.name }}", 'server "{{ server.name }}"'),
        ("{{ proxy.runtime_socket }}", "unix@{{ proxy.runtime_socket }}"),
        ("{{ proxy.runtime_socket }}", '"${SOCKET}"'),
        (LINE, LINE + "    server sorry 127.0.0.1:9 backup\n"),
        ("{% for server in", "    server sorry 127.0.0.1:9 backup\n{% for server in"),
        (LINE, f".if feature(OPENSSL)\n{LINE}.else\n{LINE}.endif\n"),
        (LINE, f"{LINE}    server short\n"),
        (LINE, f"{LINE}    use-server {{{{ server.name }}}} if FALSE\n"),
        (LINE, f".if defined(X)\n    default-server disabled\n.endif\n{LINE}"),
        (SOCKET, f"{SOCKET}    stats socket\n"),
        (WEIGHT, "weight $WEIGHT"),
        (ADDRESS, "$HOST:80"),
        (OFF, " {{ 'disabled' if server.state.value == 'maint' else 'disabled enabled' }}"),
        (OFF, f" check{OFF} # a remark with id and weight"),
        (LINE, LINE.replace("    server", "    default-server check\n    server")),
        (GOOD[:6], "global\n    stats socket /run/other.sock level user\n" + GOOD[6:6]),
    ],
    ids=lambda text: text.partition("\n")[0][:30],
)
def test_unusual_but_correct_template_breaks_no_rule(old: str, new: str) -> None:
    """The cases have quotes, several sockets, additional servers, and lines that the text alone cannot judge."""
    assert old in GOOD
    assert broken(GOOD.replace(old, new, 1)) == ()


def test_setting_that_only_a_template_can_apply_is_named_if_the_template_lacks_it():
    service = {"name": "a", "check": {"status": 200, "host": "a", "port": 1}, "retries": 2, "retry_on": "all"}
    proxy = {"trusted_proxies": ["10.0.0.1"], "accept_proxy_protocol": True}
    settings = Settings.model_validate({"services": [service | {"wait_for_server_s": 1}], "proxy": proxy})
    shipped = (Path(__file__).parents[3] / "haproxy" / "haproxy.cfg.j2").read_text(encoding="utf-8")
    assert list(ignored_settings(compile_template(shipped, "t"), settings)) == []
    assert len(list(ignored_settings(compile_template("", "t"), settings))) == 8
    assert list(ignored_settings(compile_template("", "t"), Settings())) == []
