"""Rendering: reviewed configurations, errors that name a line, and the digest of everything except the servers."""

import re
from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address, ip_network
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.config.templates import template_variables
from rosterd.config.templates.template import Part, Template
from rosterd.config.templates.template_engine import rendered as text_by
from rosterd.config.templates.template_variables import SAMPLES
from rosterd.errors import TemplateError
from rosterd.model import AdminState, Backend, Server
from rosterd.model.running import WAIT_SERVER
from rosterd.settings import CheckSettings, ProxySettings, ServiceSettings, TlsSettings
from tests.fixtures.render.record import CASES, TREE, golden, rendered
from tests.support.rendering import compile_template, render, structure_digest

NODES = ServiceSettings(name="nodes")
PROXY = ProxySettings()
MARK = "description rosterd:{{ structure }}\n"
WEB_1 = Server("web-1", 7, IPv4Address("10.0.0.1"), 80, 100, AdminState.READY)


@pytest.fixture(scope="module")
def shipped() -> Template:
    """The template of the balancer node."""
    return compile_template((TREE / "haproxy" / "haproxy.cfg.j2").read_text(encoding="utf-8"), "haproxy.cfg.j2")


def text_of(source: str, *servers: Server) -> str:
    """Render a template for one service with these servers."""
    return render(compile_template(source, "t.j2"), "digest", PROXY, (NODES,), (Backend("nodes", servers),))


def digest_of(source: str, proxy: ProxySettings = PROXY, *services: ServiceSettings) -> str:
    """Return the digest of a template with these settings."""
    return structure_digest(compile_template(MARK + source, "t.j2"), proxy, services or (NODES,))


class TestGolden:
    """Reviewed configurations for members and settings. `tests.fixtures.render.record` writes them again."""

    @pytest.mark.parametrize("case", CASES)
    def test_configuration_equals_the_reviewed_one(self, case: str) -> None:
        """Each difference is either a mistake or has to be reviewed."""
        assert rendered(case) == golden(case)

    def test_structure_does_not_depend_on_the_servers(self) -> None:
        """Cases that differ only in members and HTTP services have the same digest."""
        digests = {case: golden(case).partition("description rosterd:")[2].partition("\n")[0] for case in CASES}
        assert all(len(digest) == 33 for digest in digests.values())
        same = {digests[case] for case in ("lab", "no_servers", "every_tag", "only_admitted_members", "two_services")}
        assert len(same) == 1
        others = ("every_setting", "tcp_services", "only_tcp")
        assert len({*same, *(digests[case] for case in others)}) == 4


class TestShipped:
    """The shipped template with any servers."""

    @given(
        st.lists(
            st.builds(
                Server,
                name=st.from_regex(r"\A[A-Za-z0-9][A-Za-z0-9._-]{0,20}\Z"),
                id=st.integers(1, 2**31 - 1),
                address=st.one_of(
                    st.integers(0, 2**32 - 1).map(IPv4Address), st.integers(0, 2**128 - 1).map(IPv6Address)
                ),
                port=st.integers(1, 65535),
                weight=st.integers(0, 256),
                state=st.sampled_from(AdminState),
            ),
            max_size=3,
        )
    )
    def test_each_server_has_one_line(self, shipped: Template, servers: list[Server]) -> None:
        """The lines have the given order and all properties of the servers."""
        text = render(shipped, "s", PROXY, (NODES,), (Backend("nodes", tuple(servers)),))
        lines = text.partition("\nbackend nodes ")[2].partition("\nbackend ")[0].splitlines()
        found = [line.split() for line in lines if line.startswith("    server ") and WAIT_SERVER not in line]
        assert [words[1] for words in found] == [server.name for server in servers]
        for words, server in zip(found, servers, strict=True):
            host, _, port = words[2].rpartition(":")
            assert (host.strip("[]"), int(port)) == (str(server.address), server.port)
            assert host.startswith("[") is (server.address.version == 6)
            drained = server.state is AdminState.DRAIN
            assert words[3:7] == ["id", str(server.id), "weight", "0" if drained else str(server.weight)]
            assert words[7:] == (["disabled"] if server.state is AdminState.MAINT else [])

    def test_configuration_ends_with_a_newline(self, shipped: Template) -> None:
        """HAProxy refuses a file without one."""
        assert render(shipped, "s", PROXY, (NODES,), ()).endswith("\n")

    def test_backend_without_a_service_is_left_out(self, shipped: Template) -> None:
        """A service without a backend has no servers."""
        text = render(shipped, "s", PROXY, (NODES,), (Backend("other", (WEB_1,)),))
        assert "web-1" not in text
        assert "backend nodes" in text

    def test_https_uses_the_copies_of_the_certificates(self, shipped: Template) -> None:
        """HAProxy must read the checked copies, not the directory in the settings."""
        proxy = ProxySettings(config_file=Path("/state/haproxy.cfg"))
        tls = TlsSettings(certificates=Path("/etc/tls"), bind="192.0.2.1:8443,[2001:db8::1]:8443")
        text = render(shipped, "s", proxy, (NODES,), (), tls)
        copies = "/state/haproxy.cfg.tls"
        assert f"bind {tls.bind} ssl crt {copies}/default.pem crt {copies}/sites alpn h2,http/1.1" in text
        assert "https://%[hdr(host),host_only]:8443 code 301" in text
        assert "/etc/tls" not in text

    def test_acme_challenges_are_not_redirected_to_https(self, shipped: Template) -> None:
        """The requests go to the ACME client, which uses HTTP."""
        tls = TlsSettings(certificates=Path("/etc/tls"), acme_challenge="127.0.0.1:8402")
        lines = [line.strip() for line in render(shipped, "s", PROXY, (NODES,), (), tls).splitlines()]
        redirects = [line for line in lines if line.startswith("http-request set-var(txn.needs_https)")]
        assert len(redirects) == 1
        assert all("!is_acme_challenge" in line for line in redirects)
        assert "use_backend acme-challenge if is_acme_challenge" in lines
        assert "server acme 127.0.0.1:8402 init-addr last,libc,none" in lines

    @pytest.mark.parametrize(
        ("setting", "line"),
        [
            ({"min_version": "1.3"}, "ssl-min-ver TLSv1.3"),
            ({"client_ca_file": "/ca.pem"}, "ca-file /ca.pem verify required"),
            ({"http3": True, "bind": ":443,[::1]:443"}, "bind quic4@:443 ssl crt "),
            ({"http3": True, "bind": ":443,[::1]:443"}, "bind quic6@[::1]:443 ssl crt "),
            ({"hsts_max_age_s": 60}, "http-response set-header Strict-Transport-Security max-age=60 if { ssl_fc }"),
            ({"hsts_max_age_s": 0}, "http-response set-header Strict-Transport-Security max-age=0 if { ssl_fc }"),
        ],
    )
    def test_tls_settings_are_in_the_text_only_if_they_are_set(
        self, shipped: Template, setting: dict[str, object], line: str
    ) -> None:
        """HAProxy's own defaults apply to the others."""
        without, with_it = (
            render(shipped, "s", PROXY, (NODES,), (), TlsSettings.model_validate({"certificates": "/tls", **given}))
            for given in ({}, setting)
        )
        assert line not in without
        assert line in with_it

    def test_http_is_not_redirected_if_the_setting_is_off(self, shipped: Template) -> None:
        """Both HTTP and HTTPS are served."""
        tls = TlsSettings(certificates=Path("/tls"), redirect=False)
        assert "http-request redirect" not in render(shipped, "s", PROXY, (NODES,), (), tls)

    def test_equal_input_gives_an_equal_text(self, shipped: Template) -> None:
        """The text does not depend on the time, on chance or on earlier texts."""
        backends = (Backend("nodes", SAMPLES),)
        assert render(shipped, "s", PROXY, (NODES,), backends) == render(shipped, "s", PROXY, (NODES,), backends)


def _rendered_with_part(source: str) -> str:
    """Render a template that includes this text in its second line."""
    template = compile_template("x\n{% include 'part.j2' %}\n", "t.j2", [Part("part.j2", source, "p/part.j2")])
    return render(template, "digest", PROXY, (NODES,), ())


class TestErrors:
    """A mistake in a template is reported with the file and the line."""

    @pytest.mark.parametrize(
        ("source", "message"),
        [
            ("global\n{% if %}\n", "t.j2:2: Expected an expression, got 'end of statement block'"),
            ("{% for x in y %}\n", "t.j2:1: Unexpected end of template"),
            ("\n\n{{ x | nonsense }}\n", "t.j2:3: No filter named 'nonsense'."),
            ("{% nonsense %}", "t.j2:1: Encountered unknown tag 'nonsense'."),
            ("{% for a in 'a' %}" * 30 + "{% endfor %}" * 30, "t.j2: cannot be compiled: too many statically nested"),
        ],
    )
    def test_template_that_does_not_compile_is_an_error(self, source: str, message: str) -> None:
        """The error is raised before anything is rendered."""
        with pytest.raises(TemplateError) as caught:
            compile_template(source, "t.j2")
        assert str(caught.value).startswith(message)

    @pytest.mark.parametrize(
        ("source", "line", "words"),
        [
            ("global\n    {{ nonsense }}\n", 2, "'nonsense' is undefined"),
            ("{{ proxy.nonsense }}\n", 1, "no attribute 'nonsense'"),
            ("\n{% for s in services %}\n{{ s.nonsense }}\n{% endfor %}", 3, "no attribute 'nonsense'"),
            ("{{ (1).nonsense }}", 1, "1: int has no attribute 'nonsense'"),
            ("{% if services[0].nonsense %}{% endif %}", 1, "no attribute 'nonsense'"),
            ("{% if nonsense == 1 %}{% endif %}", 1, "'nonsense' is undefined"),
            ("\n{{ services[9].name }}", 2, "has no element 9"),
            ("{{ 1 / 0 }}", 1, "division by zero"),
            ("{{ 'a' + 1 }}", 1, "concatenate"),
            ("\n{{ 'a'.encode('nonsense') }}", 2, "unknown encoding"),
            ("{% include 'other' %}", 1, "other is not there; it has to be in the folder of proxy.template_file"),
            ("\n{% include services[0].name %}", 2, "the name of an included file has to be written out"),
            ("{% include '/etc/passwd' %}", 1, "'/etc/passwd' is not a path below the template's folder"),
            ("\n{% import '../other' as other %}", 2, "'../other' is not a path below the template's folder"),
            ("{% extends './other' %}", 1, "'./other' is not a path below the template's folder"),
            ("{% from 'a//b' import c %}", 1, "'a//b' is not a path below the template's folder"),
            (r"{% include 'a\\b' %}", 1, r"'a\\b' is not a path below the template's folder"),
            (r"{% include 'a\x00b' %}", 1, r"'a\x00b' is not a path below the template's folder"),
            ("{{ '\\ud800' }}", "?", "surrogates not allowed"),
            ("\n{{ ''.__class__ }}", 2, "templates are rendered in a sandbox: leave it out"),
            ("\n{{ proxy.__class__ }}", 2, "templates are rendered in a sandbox: leave it out"),
            ("{% macro m() %}{{ m() }}{% endmacro %}\n{{ m() }}", 1, "recursion"),
        ],
    )
    def test_template_that_fails_during_rendering_is_an_error(self, source: str, line: int | str, words: str) -> None:
        """The cases are misspelled names, wrong types, forbidden access and endless recursion."""
        with pytest.raises(TemplateError) as caught:
            text_of(source)
        assert str(caught.value).startswith(f"t.j2:{line}: ")
        assert words in str(caught.value)

    @pytest.mark.parametrize(
        ("part", "expected"),
        [
            ("a\n{% if %}\n", "p/part.j2:2: Expected an expression"),
            ("a\n\n{{ nonsense }}\n", "p/part.j2:3: 'nonsense' is undefined"),
            ("{% include 'more.j2' %}\n", "p/part.j2:1: more.j2 is not there"),
        ],
    )
    def test_mistake_in_an_included_file_is_reported_with_that_file(self, part: str, expected: str) -> None:
        """The line is that of the included file."""
        with pytest.raises(TemplateError, match=f"^{re.escape(expected)}"):
            _rendered_with_part(part)

    def test_mistake_in_an_imported_macro_is_reported_with_the_file_of_the_macro(self) -> None:
        """The template that calls the macro is correct."""
        part = Part("m.j2", "{% macro m(x) %}\n{{ x.nonsense }}{% endmacro %}", "m.j2")
        template = compile_template("{% from 'm.j2' import m %}\n{{ m(proxy) }}", "t.j2", [part])
        with pytest.raises(TemplateError, match=r"^m\.j2:2: proxy has no attribute 'nonsense'"):
            render(template, "digest", PROXY, (NODES,), ())

    def test_text_has_a_maximum_length(self) -> None:
        """A text of the maximum length is allowed; a longer one is an error of the template."""
        template = compile_template("ab\n{{ structure }}\n", "t.j2")
        variables = template_variables.variables("cd", PROXY, (NODES,), ())
        assert text_by(template, variables, 6) == "ab\ncd\n"
        with pytest.raises(TemplateError, match=r"^t\.j2: the rendered configuration is longer than 5 characters: "):
            text_by(template, variables, 5)

    def test_block_tags_leave_no_blank_lines(self) -> None:
        """Their indentation and their line end are removed."""
        source = "defaults\n    {% if true %}\n    maxconn 9\n    {% endif %}\n"
        assert text_of(source) == text_of("") + "defaults\n    maxconn 9\n"

    def test_missing_file_is_allowed_in_a_list_and_with_ignore_missing(self) -> None:
        """Jinja includes the first file that exists, or nothing."""
        source = "{% include ['a.j2', 'b.j2'] %}{% include 'c.j2' ignore missing %}"
        template = compile_template(source, "t.j2", [Part("b.j2", "b", "b.j2")])
        assert render(template, "digest", PROXY, (NODES,), ()) == text_of("b")

    def test_mistake_in_a_server_line_is_found_without_servers(self) -> None:
        """The digest is made with sample servers, so no blueprint is made from such a template."""
        source = "{% for server in services[0].servers %}\n{{ server.nonsense }}\n{% endfor %}"
        assert text_of(source) == text_of("")
        with pytest.raises(TemplateError, match=r"t\.j2:3: .*nonsense"):
            digest_of(source)

    @pytest.mark.parametrize("sample", SAMPLES, ids=lambda sample: sample.name)
    def test_template_is_tried_with_each_kind_of_server(self, sample: Server) -> None:
        """A template may write another line for some states and addresses."""
        state, version = sample.state.value, sample.address.version
        condition = f"server.state.value == '{state}' and server.address.version == {version}"
        with pytest.raises(TemplateError):
            digest_of(f"{{% for server in services[0].servers if {condition} %}}{{{{ nonsense }}}}{{% endfor %}}")


class TestDefaults:
    """The name of the `defaults` section that services share."""

    @pytest.mark.parametrize(
        ("changed", "is_shared"),
        [
            ({"name": "x", "server_maxconn": 7, "check": CheckSettings(interval_s=9, rise=1)}, True),
            ({"hosts": ("x",)}, True),
            ({"retry_on": "none"}, False),
            ({"retries": 2}, False),
            ({"balance": "leastconn"}, False),
            ({"check": CheckSettings(path="/x")}, False),
            ({"check": CheckSettings(method="HEAD")}, False),
            ({"check": CheckSettings(timeout_s=9)}, False),
        ],
    )
    def test_services_share_defaults_if_their_backends_have_the_same_options(
        self, changed: dict[str, object], *, is_shared: bool
    ) -> None:
        """The options of their servers may differ."""
        services = NODES, NODES.model_copy(update=changed)
        one, other = (each.defaults for each in template_variables.variables("", PROXY, services, ()).services)
        assert (one == other) is is_shared


class TestDigest:
    """The digest of settings and template that HAProxy shows in its description."""

    def test_digest_has_16_hexadecimal_digits(self) -> None:
        """The digest is one word in the configuration."""
        assert len(digest_of("x")) == 16
        assert int(digest_of("x"), 16) >= 0

    @pytest.mark.parametrize(
        ("one", "other"),
        [
            ("maxconn 1\n", "maxconn 2\n"),
            ("a\n", "a\na\n"),
            (
                "{% for s in services[0].servers %}{{ s.name }} weight 1{% endfor %}",
                "{% for s in services[0].servers %}{{ s.name }} weight 2{% endfor %}",
            ),
            ("{% if services[0].servers %}a{% endif %}", "{% if services[0].servers %}b{% endif %}"),
            ("{% if not services[0].servers %}a{% endif %}", "{% if not services[0].servers %}b{% endif %}"),
        ],
    )
    def test_different_templates_have_different_digests(self, one: str, other: str) -> None:
        """This holds even if they differ only in the line of a server, or only if there are no servers."""
        assert digest_of(one) != digest_of(other)

    def test_comment_in_the_template_does_not_change_the_digest(self) -> None:
        """An edited comment needs no reload."""
        assert digest_of("a\n") == digest_of("{# a remark #}a\n")

    @pytest.mark.parametrize(
        "changed",
        [
            {"http_bind": ":8080"},
            {"trusted_proxies": (ip_network("10.0.0.0/8"),)},
            {"connect_timeout_s": 2.0},
            {"maxconn": 7},
            {"user": "nobody"},
            {"syslog_socket": None},
            {"hard_stop_after_s": 1.0},
        ],
    )
    def test_setting_used_by_the_template_changes_the_digest(
        self, shipped: Template, changed: dict[str, object]
    ) -> None:
        """HAProxy needs a reload to apply the change."""
        other = PROXY.model_copy(update=changed)
        assert structure_digest(shipped, other, (NODES,)) != structure_digest(shipped, PROXY, (NODES,))

    @pytest.mark.parametrize("changed", [{"name": "other"}, {"mode": "tcp", "bind": ":1"}])
    def test_service_property_used_by_a_frontend_changes_the_digest(
        self, shipped: Template, changed: dict[str, object]
    ) -> None:
        """The first service gets the requests for all other host names."""
        other = NODES.model_copy(update=changed)
        assert structure_digest(shipped, PROXY, (other,)) != structure_digest(shipped, PROXY, (NODES,))

    @pytest.mark.parametrize(
        "changed",
        [
            {"port": 81},
            {"weight": 7},
            {"match": {"role": "x"}},
            {"balance": "leastconn"},
            {"server_maxconn": 7},
            {"check": CheckSettings(path="/health")},
        ],
    )
    def test_properties_of_servers_and_backends_do_not_change_the_digest(
        self, shipped: Template, changed: dict[str, object]
    ) -> None:
        """A comparison of the texts shows whether such a change needs a reload."""
        other = NODES.model_copy(update=changed)
        assert structure_digest(shipped, PROXY, (other,)) == structure_digest(shipped, PROXY, (NODES,))

    @pytest.mark.parametrize("changed", [{"binary": "x"}, {"validate_timeout_s": 1.0}])
    def test_setting_not_used_by_the_template_does_not_change_the_digest(
        self, shipped: Template, changed: dict[str, object]
    ) -> None:
        """The setting does not affect HAProxy."""
        other = PROXY.model_copy(update=changed)
        assert structure_digest(shipped, other, (NODES,)) == structure_digest(shipped, PROXY, (NODES,))

    @pytest.mark.parametrize(
        "source",
        [
            "description rosterd:{{ structure }} and more\n",
            "global\n    description rosterd:{{ structure }}\n    description web\n",
            "global\n    description rosterd:{{ structure }}\nbackend web\nglobal\n    description web\n",
        ],
    )
    def test_line_for_the_digest_that_haproxy_would_not_show_is_an_error(self, source: str) -> None:
        """HAProxy could never show that it runs the desired configuration, and would be reloaded forever."""
        with pytest.raises(TemplateError, match=r"^t\.j2: lacks the line `description rosterd:{{ structure }}`"):
            structure_digest(compile_template(source, "t.j2"), PROXY, (NODES,))

    def test_description_of_a_ring_is_ignored(self) -> None:
        """HAProxy shows the description of its `global` section."""
        source = "global\n    description rosterd:{{ structure }}\nring logs\n    description the logs\n"
        assert structure_digest(compile_template(source, "t.j2"), PROXY, (NODES,))

    def test_line_for_the_digest_may_be_conditional(self) -> None:
        """Only HAProxy knows whether the condition holds. A line without a condition takes precedence."""
        under = "global\n.if defined(X)\n    description rosterd:{{ structure }}\n.endif\n"
        assert structure_digest(compile_template(under, "t.j2"), PROXY, (NODES,))
        with pytest.raises(TemplateError, match="lacks the line"):
            structure_digest(compile_template(f"{under}    description web\n", "t.j2"), PROXY, (NODES,))

    def test_comment_after_the_digest_is_allowed(self) -> None:
        """HAProxy leaves the comment out of its description."""
        source = "description rosterd:{{ structure }} # keep this line\n"
        assert structure_digest(compile_template(source, "t.j2"), PROXY, (NODES,))

    def test_digest_does_not_depend_on_the_servers(self, shipped: Template) -> None:
        """The text contains the given digest with any servers."""
        digest = structure_digest(shipped, PROXY, (NODES,))
        texts = [
            render(shipped, digest, PROXY, (NODES,), (Backend("nodes", servers),))
            for servers in ((), (WEB_1,), (replace(WEB_1, weight=1), *SAMPLES))
        ]
        assert all(f"description rosterd:{digest}\n" in text for text in texts)
        assert len(set(texts)) == 3


def test_services_whose_checks_were_slowed_come_last(shipped: Template) -> None:
    """A new worker checks its servers in the order of the file."""
    factors = {"large": 16, "small": 1, "new": 1}
    services = [ServiceSettings(name=name, hosts=(f"{name}.example.org",)) for name in factors]
    backends = [Backend(name, (WEB_1,), factor) for name, factor in factors.items()]
    text = render(shipped, "digest", PROXY, services, backends)
    assert re.findall(r"(?m)^backend (\w+) from", text) == ["small", "new", "large"]
