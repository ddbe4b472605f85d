"""Routes from host names to services, in the order in which they are matched."""

from rosterd.config.templates.template_types import Route
from rosterd.config.templates.template_variables import routes, wildcard_labels
from rosterd.settings import ServiceSettings


def service(name: str, *hosts: str) -> ServiceSettings:
    """Return a service with these hosts."""
    return ServiceSettings(name=name, hosts=hosts)


def test_exact_names_come_before_wildcards_and_long_wildcards_before_short_ones() -> None:
    """The order does not depend on the services or on the order in the settings."""
    services = (
        service("short", "*.example.org", "www.example.com"),
        service("long", "*.api.example.org"),
        service("exact", "a.api.example.org", "b.api.example.org"),
    )
    assert routes(services) == (
        Route("short", ("www.example.com",), is_suffix=False),
        Route("exact", ("a.api.example.org", "b.api.example.org"), is_suffix=False),
        Route("long", (".api.example.org",), is_suffix=True),
        Route("short", (".example.org",), is_suffix=True),
    )


def test_service_without_hosts_has_no_route() -> None:
    """Such a service is the default service or uses TCP."""
    assert routes((service("default"), service("other", "x"))) == (Route("other", ("x",), is_suffix=False),)


def test_wildcards_have_at_least_four_labels() -> None:
    """Usual wildcards can then be added and removed without a change of other lines."""
    assert wildcard_labels([service("a", "*.example.org", "a.b.c.d.e.f.g")]) == (4, 3, 2, 1)
    assert wildcard_labels([service("a", "*.a.b.c.example.org")]) == (5, 4, 3, 2, 1)
