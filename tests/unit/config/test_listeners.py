"""The listeners of a rendered file."""

from ipaddress import ip_address

import pytest

from rosterd.config.listeners import Listeners
from rosterd.config.review.binds import contradicted_binds
from rosterd.settings import ServiceSettings, Settings

TEXT = """
global
    stats socket ipv4@127.0.0.1:9999
defaults
    mode http
    default_backend web
frontend www
    bind :8443 ssl crt "$CERTIFICATE"
    bind quic4@:8444 ssl crt a.pem
    bind /run/www.sock,abns@www
frontend sites
    bind 10.0.0.5:81
    use_backend %[req.hdr(host)]
defaults
    mode tcp
listen db
    bind :5432-5433
"""


def ports(listeners):
    return {port for _, port in listeners.endpoints}


def test_file_that_tells_all_has_no_port_of_the_settings():
    assert ports(Listeners.of(TEXT, Settings())) == {9999, 8443, 81, 5432, 5433}


@pytest.mark.parametrize(
    "lines",
    ['bind ":$PORT"', ".if defined(X)\nbind :82\n.endif", "bind lb.test:82", "bind :82 interface eth1", "bind fd@3"],
)
def test_unknown_bind_adds_the_ports_of_the_settings(lines):
    listeners = Listeners.of(f"{TEXT}{lines}\n", Settings())
    assert ports(listeners) == {9999, 8443, 81, 5432, 5433, 80, 1936}
    assert not listeners.lacks((ip_address("127.0.0.1"), 82))


@pytest.mark.parametrize(
    ("name", "mode", "addresses"),
    [
        ("web", "http", [":8443", "10.0.0.5:81"]),
        ("shop", "http", ["10.0.0.5:81"]),
        ("db", "tcp", [":5432-5433"]),
        ("cache", "tcp", []),
    ],
)
def test_service_has_the_binds_that_can_reach_it(name, mode, addresses):
    binds = Listeners.of(TEXT, Settings()).of_service(ServiceSettings(name=name, mode=mode))
    assert [each.address for each in binds] == addresses


@pytest.mark.parametrize(
    ("address", "port", "lacks"),
    [
        ("127.0.0.1", 8443, False),
        ("::1", 8443, True),
        ("10.0.0.5", 81, False),
        ("127.0.0.1", 81, True),
        ("127.0.0.1", 80, True),
    ],
)
def test_lacks(address, port, lacks):
    assert Listeners.of(TEXT, Settings()).lacks((ip_address(address), port)) == lacks


@pytest.mark.parametrize(
    ("more", "proxy", "keys"),
    [
        ("", {}, []),
        ("", {"http_bind": "*:8443"}, []),
        ("", {"http_bind": ":80"}, ["proxy.http_bind"]),
        ("bind fd@3", {"http_bind": ":80"}, []),
    ],
)
def test_only_a_given_key_is_contradicted(more, proxy, keys):
    settings = Settings.model_validate({"proxy": proxy})
    assert [each.place for each in contradicted_binds(settings, Listeners.of(TEXT + more, settings))] == keys


def test_variable_before_a_port_still_tells_where_the_clients_of_a_service_connect():
    listeners = Listeners.of('listen db\nbind "${ADDRESS}:5432"\n', Settings())
    assert [each.port for each in listeners.of_service(ServiceSettings(name="db"))] == [5432]
    assert listeners.of_service(ServiceSettings(name="other")) == ()
    assert (ports(listeners), listeners.known.all) == ({80, 1936}, ())
