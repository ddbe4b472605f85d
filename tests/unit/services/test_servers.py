"""The settings of docs/reference/traffic.md: what is rejected, with which key, and what a value becomes."""

import pytest
from pydantic import ValidationError

from rosterd.settings import ServiceSettings
from rosterd.settings.schema import effective_check

TCP = {"mode": "tcp", "bind": ":5432"}
SYNTAX = ["a b", "a\nb", "a#b", 'a"b', "a'b", "a\\b", "a\0b"]


def service(**keys):
    return ServiceSettings.model_validate({"name": "app", **keys})


def rejected(keys):
    with pytest.raises(ValidationError) as raised:
        service(**keys)
    return [".".join(map(str, each["loc"])) for each in raised.value.errors()]


@pytest.mark.parametrize(
    ("keys", "key"),
    [
        ({"protocol": "grpc"}, "protocol"),
        ({**TCP, "protocol": "h2"}, "protocol"),
        ({"sticky": True}, "sticky"),
        ({**TCP, "sticky": "cookie"}, "sticky"),
        ({"sticky": "source", "balance": "leastconn"}, "sticky"),
        ({"server_tls": True}, "server_tls"),
        ({"server_tls": True, "hosts": ["*.example.org"]}, "server_tls"),
        ({"server_tls": {"ca_file": "/ca.pem", "verify": False}}, "server_tls"),
        ({"server_tls": {"ca_file": "ca.pem"}}, "server_tls.ca_file"),
        ({"server_tls": {"name": "a),b"}}, "server_tls.name"),
        ({"static_servers": ["App:80", "app:080"]}, "static_servers"),
        ({"match": {}}, "match"),
        ({"match": {}, "static_servers": []}, "match"),
        ({"server_timeout_s": 0}, "server_timeout_s"),
        ({**TCP, "server_timeout_s": 5}, "server_timeout_s"),
        ({"tunnel_timeout_s": float("nan")}, "tunnel_timeout_s"),
    ],
)
def test_mistake_is_reported_once_with_its_key(keys, key):
    assert rejected(keys) == [key]


@pytest.mark.parametrize("text", SYNTAX)
@pytest.mark.parametrize("key", ["ca_file", "certificate_file", "name"])
def test_no_value_of_server_tls_becomes_syntax(key, text):
    assert rejected({"server_tls": {key: text if key == "name" else f"/{text}"}}) == [f"server_tls.{key}"]


@pytest.mark.parametrize(
    "text",
    [
        *("app", "app:0", "http://app:80", "unix@/a:80", "::1:80", "0.0.0.0:80", "[::]:80", "0:80", "10.0.0.300:80"),
        *(form.format(each) for each in SYNTAX for form in ("{}:80", "[::{}]:80", "[fe80::1%{}]:80")),
    ],
)
def test_static_server_is_one_host_and_port(text):
    assert rejected({"static_servers": [text]}) == ["static_servers.0"]


def test_members_serve_beside_static_servers_only_with_match():
    tags = {"role": "backend"}
    assert not service(static_servers=["app:80"]).matches(tags)
    assert service(static_servers=["app:80"], match=tags).matches(tags)


def test_certificate_of_a_public_ca_needs_the_first_host_name():
    assert service(server_tls=True, hosts=["*.example.org", "example.org"]).server_tls.name == "example.org"
    assert service(server_tls={"ca_file": "/ca.pem"}, hosts=["example.org"]).server_tls.name is None
    assert service(server_tls=False).server_tls is None


def test_check_with_a_path_is_no_grpc_call():
    check = effective_check(service(protocol="h2", check={"path": "/health"}), 1)
    assert (check.method, check.path) == ("GET", "/health")
