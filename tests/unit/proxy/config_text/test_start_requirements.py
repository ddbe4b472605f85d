"""Requirements of a HAProxy start on its machine, read from the configuration text."""

from ipaddress import ip_address

import pytest

from rosterd.proxy.config_text.start_requirements import Listener, read_needs

ANY_IPV4 = "0.0.0.0"  # noqa: S104  expected value of the test


def listener(text: str, host_name: str = "") -> Listener:
    """Return the only listener of a text."""
    (found,) = read_needs(text, host_name).listeners
    return found


@pytest.mark.parametrize(
    ("line", "address", "port", "transport"),
    [
        ("bind 10.0.0.1:80", "10.0.0.1", 80, "tcp"),
        ("dgram-bind 10.0.0.1:514", "10.0.0.1", 514, "udp"),
        ("bind ipv4@10.0.0.1:80", "10.0.0.1", 80, "tcp"),
        ("bind tcp4@10.0.0.1:80", "10.0.0.1", 80, "tcp"),
        ("bind tcp6@[2001:db8::1]:80", "2001:db8::1", 80, "tcp"),
        ("bind quic4@10.0.0.1:443", "10.0.0.1", 443, "udp"),
        ("bind quic6@[2001:db8::1]:443", "2001:db8::1", 443, "udp"),
        ("dgram-bind udp6@[2001:db8::1]:514", "2001:db8::1", 514, "udp"),
        ("bind dgram+10.0.0.1:514", "10.0.0.1", 514, "udp"),
        ("bind stream+10.0.0.1:514", "10.0.0.1", 514, "tcp"),
        ("bind dgram+ipv6@:514", "::", 514, "udp"),
        ("bind tcp@:80", ANY_IPV4, 80, "tcp"),
        ("bind mptcp@:80", ANY_IPV4, 80, "tcp"),
        ("bind tcp4@:80", ANY_IPV4, 80, "tcp"),
        ("bind tcp6@:80", "::", 80, "tcp"),
        ("dgram-bind udp@:514", ANY_IPV4, 514, "udp"),
    ],
)
def test_listener_has_an_address_a_port_and_a_transport(line: str, address: str, port: int, transport: str) -> None:
    """A prefix may name the version of IP, the transport, or both."""
    found = listener(f"frontend a\n {line}\n")
    assert found.endpoints == ((ip_address(address), port),)
    assert found.transport == transport
    assert (found.line, found.address) == ((2, line), line.split()[1])


def test_runtime_api_on_a_port_uses_tcp() -> None:
    found = listener("global\n stats socket 10.0.0.1:9999 level admin\n")
    assert (found.endpoints, found.transport) == (((ip_address("10.0.0.1"), 9999),), "tcp")


@pytest.mark.parametrize(
    ("options", "is_transparent", "takes_ipv4"),
    [("", False, False), ("transparent", True, False), ("ssl v4v6", False, True)],
)
def test_options_of_a_listener_are_read(options: str, is_transparent: bool, takes_ipv4: bool) -> None:  # noqa: FBT001  a table
    found = listener(f"frontend a\n bind [::]:80 {options}\n")
    assert (found.is_transparent, found.takes_ipv4, found.can_be_transparent) == (is_transparent, takes_ipv4, True)


PEERS = "peers others\n peer lb1 10.0.0.1:1024\n server lb2 10.0.0.2:1024\n peer lb3\n option lb1 10.0.0.9:1\n"


@pytest.mark.parametrize(
    ("text", "host_name", "address"),
    [
        (PEERS, "lb1", "10.0.0.1"),
        (PEERS, "lb2", "10.0.0.2"),
        (f"global\n localpeer lb2\n{PEERS}", "lb1", "10.0.0.2"),
    ],
)
def test_haproxy_listens_on_the_peer_line_with_its_own_name(text: str, host_name: str, address: str) -> None:
    """HAProxy's own name is that of `localpeer`, or else the host name."""
    found = listener(text, host_name)
    assert found.endpoints == ((ip_address(address), 1024),)
    assert (found.transport, found.can_be_transparent) == ("tcp", False)


@pytest.mark.parametrize("host_name", ["lb3", "lb4", ""])
def test_haproxy_without_a_peer_line_listens_for_no_peers(host_name: str) -> None:
    """A peer line without an address is no listener either: its address is on a `bind` line."""
    assert read_needs(PEERS, host_name).listeners == []


@pytest.mark.parametrize(
    "text", ["backend a\n server lb1 10.0.0.1:80\n", "peers a\n peer lb1 10.0.0.1:1 namespace b\n"]
)
def test_server_lines_and_other_namespaces_are_no_listeners(text: str) -> None:
    """A server may have the name of the machine."""
    assert read_needs(text, "lb1").listeners == []


def test_prefix_of_socket_files_applies_to_bind_lines() -> None:
    """The prefix does not apply to the runtime sockets."""
    text = "global\n unix-bind prefix /srv\n stats socket /run/a.sock\nfrontend a\n bind unix@/run/b.sock,/run/c.sock\n"
    assert [each.path for each in read_needs(text).socket_files] == [
        "/run/a.sock",
        "/srv/run/b.sock",
        "/srv/run/c.sock",
    ]


def test_socket_prefix_without_a_value_is_ignored() -> None:
    """HAProxy refuses the line."""
    text = "global\n unix-bind prefix\nfrontend a\n bind /run/a.sock\n"
    assert [each.path for each in read_needs(text).socket_files] == ["/run/a.sock"]


def test_prefix_of_socket_files_applies_to_peer_lines() -> None:
    text = "global\n unix-bind prefix /srv\npeers others\n peer lb1 /run/peer.sock\n"
    assert [(each.path, each.line[0]) for each in read_needs(text, "lb1").socket_files] == [("/srv/run/peer.sock", 4)]


def test_only_plain_numbers_are_read_as_limits() -> None:
    """Other values are left to HAProxy's own check."""
    strange = ("\u0663", "$FILES", "many", "9" * 12)
    for keyword in ("ulimit-n", "maxconn", "fd-hard-limit"):
        found = read_needs("global\n" + "".join(f" {keyword} {count}\n" for count in strange))
        assert (found.open_files, found.fd_hard_limit) == ([], None)


def test_requirements_of_the_global_section_are_read() -> None:
    """The last `chroot`, `pidfile` and limit apply. Every other line is kept."""
    text = (
        "global\n chroot /a\n chroot /b\n pidfile /a.pid\n pidfile /b.pid\n user web\n gid 7\n"
        " ulimit-n 99999999999\n maxconn 1000\n fd-hard-limit 9\n fd-hard-limit 5\n no strict-limits\n"
    )
    found = read_needs(text)
    assert [(each.line, each.path) for each in (*found.chroots, *found.pidfiles)] == [
        ((3, "chroot /b"), "/b"),
        ((5, "pidfile /b.pid"), "/b.pid"),
    ]
    assert found.identities == [((6, "user web"), "user", "web"), ((7, "gid 7"), "gid", "7")]
    assert [(each.line[0], each.count) for each in found.open_files] == [(8, 99_999_999_999), (9, 2000)]
    assert (found.fd_hard_limit, found.is_strict) == (5, False)
    assert read_needs("global\n strict-limits on\n").is_strict


def test_program_section_requires_the_program_of_its_command() -> None:
    text = "program a\n command /usr/bin/a --flag\n option start-on-reload\nglobal\n command /usr/bin/b\n"
    assert [(each.line, each.path) for each in read_needs(text).programs] == [
        ((2, "command /usr/bin/a --flag"), "/usr/bin/a")
    ]
