"""The tags by which a member declares a service."""

import contextlib
from dataclasses import replace

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st
from pydantic import ValidationError

from rosterd.settings import ServiceSettings
from rosterd_node.agent_settings import read_settings
from rosterd_node.shared.declaration import OPTIONS, TAGS, Declaration, DeclarationError, parse
from rosterd_node.shared.route_syntax import unresolvable
from rosterd_node.shared.tags import LISTS

PIECES = st.sampled_from(
    [
        *"aZ09._-/*,:%@+=?#;'\"\\ \t\n\0${}<>",
        "api",
        "..",
        "%2e",
        "%2F",
        "*.",
        "ü",
        "\x1b",
        "\u202e",
        "\udcff",
        "x" * 130,
    ]
)
TEXTS = st.lists(PIECES, max_size=6).map("".join)
VALID = {"role": "shop", "hosts": "a.test", "paths": "/api"}


def service_of(declaration):
    keys = {key: value for key in (*LISTS, *OPTIONS) if (value := getattr(declaration, key)) is not None}
    return ServiceSettings(name=declaration.role, **keys | {"check": {"path": declaration.check}})


def test_tags_without_a_route_declare_nothing():
    assert parse({"role": "not valid", "sticky": "maybe", "check": "x"}) is None


def test_declaration_is_normalised():
    tags = {
        "role": "shop",
        "hosts": " B.test, *.a.test,b.test,",
        "paths": "/v2/,/api,/v2",
        "strip_path": "True",
        "check": "/up?deep=1",
        "sticky": "Cookie",
        "protocol": "h2",
    }
    wanted = Declaration("shop", ("*.a.test", "b.test"), ("/api", "/v2"), True, "/up?deep=1", "cookie", "h2")
    assert {parse(tags)} == {wanted}
    assert parse({"role": "api", "paths": "/"}) == Declaration("api", paths=("/",))


@pytest.mark.parametrize(
    ("tag", "value", "remedy"),
    [
        ("role", "my shop", "not a name"),
        ("role", "balancer", "another name"),
        ("hosts", "", "empty"),
        ("hosts", "*", "paths"),
        ("hosts", "a.test b.test", "commas"),
        ("hosts", '"a.test"', "quotes"),
        ("hosts", "https://a.test", "scheme"),
        ("hosts", "a.test:8080", "without a port"),
        ("hosts", "Host(`a.test`)", "Traefik"),
        ("hosts", "Host(`a.test`,`b.test`) && PathPrefix(`/api`)", "Traefik"),
        ("paths", "PathPrefix(`/api`)", "Traefik"),
        ("hosts", "a..test", "two dots"),
        ("hosts", "*..test", "two dots"),
        ("hosts", f"{'a' * 64}.test", "63 characters"),
        ("hosts", "bücher\u05d0.test", "international"),
        ("paths", "/bücher", "percent-encode"),
        ("paths", "/api,admin", "'admin'"),
        ("paths", "/api/*", "prefix alone"),
        ("paths", "/users/:id", '"/users"'),
        ("paths", "/a/%2e%2e/b", "segment"),
        ("strip_path", "/api", "true or false"),
        ("check", "health", "begin it with /"),
        ("sticky", "true", "cookie or source"),
        ("protocol", "grpc", "h2"),
    ],
)
def test_error_has_the_tag_and_the_remedy(tag, value, remedy):
    with pytest.raises(DeclarationError, match=f"^tag {tag}: .*{remedy}"):
        parse(VALID | {tag: value})


@pytest.mark.parametrize("tags", [{"hosts": "a.test"}, {"role": "a", "hosts": "a.test", "strip_path": "true"}])
def test_tag_that_another_one_needs_is_required(tags):
    with pytest.raises(DeclarationError):
        parse(tags)


def test_variable_of_tags_takes_lists(tmp_path):
    environ = {"NODE": "a", "NODE_RUN": str(tmp_path), "SERF_ROLE": "a", "SERF_TAGS": "hosts=a,b,paths=/a,/b=c,zone=x"}
    assert dict(read_settings(environ).tags) == {"hosts": "a,b", "paths": "/a,/b=c", "zone": "x"}


@seed(44)
@settings(max_examples=300, deadline=None, database=None)
@given(st.dictionaries(st.sampled_from(("role", *TAGS)), TEXTS | TEXTS.map("/".__add__), max_size=2))
def test_any_tags_give_a_valid_service_or_a_short_printable_error(changes):
    try:
        declaration, problem = parse(VALID | changes), ""
    except DeclarationError as error:
        declaration, problem = None, str(error)
    assert problem.isprintable()
    assert len(problem) < 1200
    if declaration:
        service = service_of(declaration)
        assert (service.hosts, service.paths) == (declaration.hosts, declaration.paths)
        again = {"hosts": ",".join(declaration.hosts), "paths": ",".join(declaration.paths)}
        assert replace(parse(VALID | changes | again), redirect_to=declaration.redirect_to) == declaration


@seed(44)
@settings(max_examples=300, deadline=None, database=None)
@given(st.sampled_from(("hosts", "paths")), TEXTS.filter(lambda text: text.isascii() and "," not in text))
def test_tags_and_settings_accept_the_same_routes(key, text):
    text = (text if key == "hosts" else f"/{text}").strip()
    by_tag = by_setting = None
    with contextlib.suppress(DeclarationError):
        by_tag = getattr(parse({"role": "a", key: text.lower()}), key)
    with contextlib.suppress(ValidationError):
        by_setting = getattr(ServiceSettings(name="a", **{key: [text.lower()]}), key)
    only_warns = key == "hosts" and bool(unresolvable(text))  # settings that a release has accepted must still open
    assert by_tag == (None if only_warns else by_setting)
