"""Server lines read from the rendered text: the options for adding a server at run time, and the obstacles to it."""

import pytest

from rosterd.proxy.config_text.add_server import Addition, loses_reuse
from rosterd.proxy.config_text.parser import read_contents
from rosterd.proxy.runtime_api.actions import MAX_OPTIONS
from tests.support.desired import addition_in

DEFAULTS = ("pool-max-conn", "-1", "pool-purge-delay", "5s")
"""Options that each command adds, because HAProxy's defaults at run time differ from those in the file."""


def addition(*lines: str, version: str = "2.6.12", before: str = "") -> Addition:
    """Return how the server `web` of a backend with these lines is added."""
    text = f"{before}\nbackend nodes\n" + "".join(f"    {line}\n" for line in lines)
    return addition_in(text, version)


class TestOptions:
    """Options that a server gets when it is added at run time."""

    def test_options_come_from_default_server_and_the_server_line(self) -> None:
        """The defaults come first, so that the server line overrides them."""
        found = addition("default-server check inter 2s", "default-server rise 3", "server web 10.0.0.1:80 inter 1s")
        assert found == Addition(("check", "inter", "2s", "rise", "3", "inter", "1s", *DEFAULTS), "")

    def test_options_that_other_commands_set_are_left_out(self) -> None:
        """The daemon sets the id and the weight itself, and disables a server by a separate command."""
        found = addition("default-server weight 7", "server web 10.0.0.1:80 id 5 weight 9 disabled check # it's ours")
        assert found == Addition(("check", *DEFAULTS), "")

    def test_option_for_idle_connections_is_not_repeated(self) -> None:
        """HAProxy would use the last value anyway, so the default that the command adds is left out."""
        assert addition("server web 10.0.0.1:80 pool-max-conn 5").options == ("pool-max-conn", "5", *DEFAULTS[2:])

    @pytest.mark.parametrize(
        ("line", "is_implied"),
        [
            ("check ssl verify none", True),
            ("ssl verify none", False),
            ("check", False),
            ("check ssl port 80", False),
            ("check ssl check-ssl", False),
            ("check ssl check-sni port", True),
            ("check check-sni ssl", False),
        ],
    )
    def test_checks_use_tls_if_the_traffic_does(self, line: str, is_implied: bool) -> None:  # noqa: FBT001  a parameter of the test
        """In the file, `ssl` implies `check-ssl`. At run time the command must name it."""
        options = addition(f"default-server {line}", "server web 10.0.0.1:80").options
        assert options == (*line.split(), *DEFAULTS, *(["check-ssl"] if is_implied else []))

    @pytest.mark.parametrize(
        ("line", "implied"),
        [
            ("check send-proxy", ["check-send-proxy"]),
            ("check send-proxy-v2", ["check-send-proxy"]),
            ("check send-proxy-v2-ssl-cn", ["check-send-proxy"]),
            ("check send-proxy-v2 proxy-v2-options ssl", ["check-send-proxy"]),
            ("check ssl send-proxy", ["check-ssl", "check-send-proxy"]),
            ("check send-proxy no-send-proxy-v2", ["check-send-proxy"]),
            ("check send-proxy no-send-proxy", []),
            ("check send-proxy check-send-proxy", []),
            ("check send-proxy port 80", []),
            ("check send-proxy addr 10.0.0.2", []),
            ("send-proxy", []),
        ],
    )
    def test_checks_send_the_proxy_header_if_the_traffic_does(self, line, implied):
        assert addition(f"server web 10.0.0.1:80 {line}").options == (*line.split(), *DEFAULTS, *implied)

    @pytest.mark.parametrize("name", ["cc", "stick", "resolvers", "observe", "pool-max-conn"])
    def test_value_that_looks_like_an_option_stays_a_value(self, name):
        found = addition(f"server web 10.0.0.1:80 cookie {name} backup", version="3.0.11")
        assert found == Addition(("cookie", name, "backup", *DEFAULTS), "")

    def test_quotes_in_default_server_are_an_obstacle(self) -> None:
        """HAProxy reads quotes in a command differently than in the file."""
        found = addition('default-server check sni "str(a)"', "server web 10.0.0.1:80")
        assert found.obstacle == "its options have quotes or escapes"

    def test_options_of_name_resolution_are_left_out_for_an_address(self) -> None:
        """No HAProxy version accepts these options at run time, and they have no effect on an address."""
        line = "resolvers dns resolve-prefer ipv4 init-addr last,none resolve-net 10.0.0.0/8 resolve-opts ignore-weight"
        found = addition(f"default-server check {line}", "server web 10.0.0.1:80 backup")
        assert found == Addition(("check", "backup", *DEFAULTS), "")

    def test_cipher_list_is_sent_unchanged(self) -> None:
        """The exclamation mark and the other special characters of the line are harmless in a command."""
        line = "ssl verify none ciphers ECDHE+AESGCM:!aNULL:@STRENGTH agent-send a{b}|c~d^e?f&g$h>i`"
        assert addition(f"server web 10.0.0.1:80 {line}") == Addition((*line.split(), *DEFAULTS), "")

    def test_option_equal_to_the_default_is_left_out(self) -> None:
        """HAProxy 3.3 and newer use `sni-auto` by default and refuse it at run time; they accept `no-sni-auto`."""
        line = "server web 10.0.0.1:80 ssl verify none sni-auto"
        assert addition(line, version="3.4.7").options == ("ssl", "verify", "none", *DEFAULTS)
        assert "no-sni-auto" in addition(line.replace("sni-auto", "no-sni-auto"), version="3.4.7").options
        assert "sni-auto" in addition(line, version="3.2.26").options

    def test_server_has_the_options_of_the_defaults_section_in_force(self) -> None:
        """A backend uses the last `defaults` section above it, or the one that it names."""
        before = "defaults one\n default-server check\ndefaults two\n default-server backup\n"
        assert addition("server web 10.0.0.1:80", before=before).options == ("backup", *DEFAULTS)
        text = f"{before}backend nodes from one\n server web 10.0.0.1:80\n"
        assert addition_in(text, "2.6").options == ("check", *DEFAULTS)

    def test_unnamed_defaults_section_is_no_base_of_later_ones(self):
        for later in "defaults", "defaults two":
            before = f"defaults\n default-server backup\n{later}\n default-server check\n"
            assert addition("server web 10.0.0.1:80", before=before).options == ("check", *DEFAULTS)

    def test_defaults_section_inherits_from_the_section_it_names(self) -> None:
        """This holds for `defaults` sections with and without a name."""
        one = "defaults one\n default-server check\n balance static-rr\n"
        two = addition("server web 10.0.0.1:80", before=f"{one}defaults from one\n balance roundrobin\n")
        assert two == Addition(("check", *DEFAULTS), "")
        text = f"{one}defaults two from one\ndefaults\nbackend nodes from two\n server web 10.0.0.1:80\n"
        assert "static-rr" in addition_in(text, "2.6").obstacle

    def test_default_server_of_another_section_does_not_apply(self) -> None:
        """Each section has its own `default-server` lines."""
        after = "frontend other\n default-server backup\nbackend more\n server web 10.0.0.2:80 backup\n"
        text = f"backend nodes\n server web 10.0.0.1:80 check\n{after}"
        assert addition_in(text, "2.6").options == ("check", *DEFAULTS)

    def test_observe_has_the_same_effect_as_in_the_file(self) -> None:
        """The command names the error limit and the reaction that the file implies, unless the line sets its own."""
        line = "server web 10.0.0.1:80 check observe layer4"
        implied = ("error-limit", "10", "on-error", "fail-check")
        assert addition(line).options == ("check", "observe", "layer4", *DEFAULTS, *implied)
        own = "error-limit 3 on-error mark-down"
        assert addition(f"{line} {own}").options == ("check", "observe", "layer4", *own.split(), *DEFAULTS)


class TestObstacles:
    """Reasons for which a server can only be added by a reload."""

    @pytest.mark.parametrize(
        ("options", "obstacle"),
        [
            ("cookie a", "this HAProxy does not take 'cookie' at run time"),
            ("namespace blue", "this HAProxy does not take 'namespace' at run time"),
            ("no-check", "this HAProxy does not take 'no-check' at run time"),
            ("check ssl no-check-ssl", "this HAProxy does not take 'no-check-ssl' at run time"),
            ("check ssl no-ssl", "this HAProxy does not take 'no-ssl' at run time"),
            ("max-reuse 5", "this HAProxy does not take 'max-reuse' at run time"),
            ("track other/web", "HAProxy lets no server track one that was added at run time"),
            ('sni "str(a b)"', "its options have quotes or escapes"),
            ("track a\\ b", "its options have quotes or escapes"),
            ("proto h2;quit", "'h2;quit' cannot be part of a command"),
            ("agent-send <<", "'…' cannot be part of a command"),
            ("check " * 52, f"its line has 56 options, and HAProxy takes {MAX_OPTIONS} at run time"),
            ("check " * 51, ""),
            ("track other/sorry", ""),
            ("agent-send other/web", ""),
        ],
    )
    def test_obstacle_in_the_server_line_is_named(self, options: str, obstacle: str) -> None:
        """A server may track a server of another name, because that one is in the file."""
        assert addition(f"server web 10.0.0.1:80 {options}").obstacle == obstacle

    @pytest.mark.parametrize(
        ("lines", "options", "reloads"),
        [
            ("", "check", True),
            ("", "", False),
            ("timeout check 5s", "check", True),
            ("option httpchk", "check", False),
            (".if feature(OPENSSL)\n option httpchk\n .endif", "check", True),
            ("option httpchk\n .if feature(OPENSSL)\n option external-check\n .endif", "check", True),
        ],
    )
    def test_external_check_is_an_obstacle_wherever_it_may_apply(self, lines, options, reloads):
        found = addition(lines, f"server web 10.0.0.1:80 {options}", before="defaults\n option external-check")
        assert ("external-check" in found.obstacle) == reloads

    @pytest.mark.parametrize(
        ("mode", "options", "is_lost"),
        [
            ("http", "proto h2", True),
            ("http", "proto fcgi", True),
            ("http", "ssl alpn h2,http/1.1", True),
            ("http", "ssl npn h2", True),
            ("http", "ssl alpn h2 proto h1", False),
            ("http", "ssl alpn http/1.1 check-alpn h2", False),
            ("http", "alpn h2", False),
            ("tcp", "ssl alpn h2", False),
        ],
    )
    def test_h2_and_fastcgi_lose_reuse_before_haproxy_2_8_and_are_no_obstacle(self, mode, options, is_lost):
        text = f"backend nodes\n mode {mode}\n server web 10.0.0.1:80 {options}\n"
        config = read_contents(text, {"nodes": {"web"}})
        assert loses_reuse(config, "nodes", "web", "2.6.12") == is_lost
        assert not loses_reuse(config, "nodes", "web", "2.8.25")
        assert addition_in(text, "2.6.12").obstacle == ""

    def test_server_without_a_line_cannot_be_added(self) -> None:
        """The same holds for a service that is not in the text."""
        lines = "backend nodes\n server other 10.0.0.1:80\n server short\n"
        for service, name in (("nodes", "web"), ("nodes", "short"), ("absent", "other")):
            assert addition_in(lines, "2.6", service, name) == Addition((), "the configuration has no such server line")

    def test_option_that_a_newer_haproxy_accepts_is_no_obstacle_there(self) -> None:
        """HAProxy accepts `cookie` at run time since 2.8."""
        assert addition("server web 10.0.0.1:80 cookie a", version="2.8.25").obstacle == ""

    @pytest.mark.parametrize("line", ["server web 10.0.0.1:80", "default-server inter 9s", "balance static-rr"])
    def test_line_under_if_is_an_obstacle(self, line: str) -> None:
        """Only HAProxy knows which branch applies."""
        text = addition(
            ".if feature(OPENSSL)", line, ".else", "default-server check", ".endif", "server web 10.0.0.1:80"
        )
        assert "stands under .if" in text.obstacle

    def test_obstacle_in_the_defaults_applies_to_each_section(self) -> None:
        """A backend inherits the unknown part of its defaults."""
        before = "defaults\n.if feature(OPENSSL)\n default-server inter 9s\n.endif\n"
        assert "stands under .if" in addition("server web 10.0.0.1:80", before=before).obstacle

    @pytest.mark.parametrize(
        ("defaults", "obstacle"),
        [
            ("balance static-rr", "'balance static-rr' takes no servers at run time"),
            ("balance source", "'balance source' takes servers at run time only with 'hash-type consistent'"),
            ("balance source\n hash-type consistent", ""),
            ("cookie A insert dynamic", "this HAProxy gives no dynamic cookie to a server that is added at run time"),
        ],
    )
    def test_algorithm_and_cookie_of_the_defaults_apply_to_the_section(self, defaults: str, obstacle: str) -> None:
        """The backend itself has no such line."""
        assert addition("server web 10.0.0.1:80", before=f"defaults\n {defaults}\n").obstacle == obstacle

    def test_unrelated_line_under_if_is_no_obstacle(self) -> None:
        """A server's options do not depend on other lines under `.if`."""
        found = addition(".if feature(OPENSSL)", "http-reuse always", ".endif", "server web 10.0.0.1:80")
        assert found.obstacle == ""

    def test_dynamic_cookie_is_an_obstacle_before_haproxy_2_8(self) -> None:
        """HAProxy 2.6 adds such a server without a cookie and then removes the cookie from client requests."""
        lines = "cookie SRV insert indirect nocache dynamic", "server web 10.0.0.1:80"
        assert "dynamic cookie" in addition(*lines, version="2.6.12").obstacle
        assert addition(*lines, version="2.8.3").obstacle == ""
        assert addition("cookie dynamic insert", lines[1], version="2.6.12").obstacle == ""

    @pytest.mark.parametrize(
        "balance", ["", "balance roundrobin", "balance leastconn", "balance first", "balance random(3)"]
    )
    def test_dynamic_balancing_algorithm_is_no_obstacle(self, balance: str) -> None:
        """HAProxy adds servers to such a backend at run time."""
        assert addition(balance, "server web 10.0.0.1:80").obstacle == ""

    @pytest.mark.parametrize("balance", ["balance static-rr", "balance source", "balance hdr(host)"])
    def test_static_balancing_algorithm_is_a_named_obstacle(self, balance: str) -> None:
        """The operator can find the line to change."""
        assert balance.partition("(")[0] in addition(balance, "server web 10.0.0.1:80").obstacle
