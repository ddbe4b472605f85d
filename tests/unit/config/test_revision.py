"""Blueprints: the settings and the template that belong together."""

from ipaddress import ip_address

import pytest

from rosterd.config.revision import ConfigRevision, is_of_revision, template_servers_in
from rosterd.config.rollout import EditRollout
from rosterd.config.templates.template import Template
from rosterd.errors import TemplateError
from rosterd.settings import ServiceSettings, Settings
from testbed.shipped import SHIPPED_SOURCE
from tests.support.rendering import WHOLE_TEMPLATE, blueprint_of, compile_template, extending


def template(source: str) -> Template:
    """Return a template with this text and the line for the structure."""
    return compile_template(f"{source}\nglobal\n    description rosterd:{{{{ structure }}}}\n", "t.j2")


def blueprint(source: str) -> ConfigRevision:
    """Return a blueprint with this template."""
    return blueprint_of(Settings(), template(source))


A, B, C = map(blueprint, "abc")


class TestBlueprint:
    """Settings and template together."""

    def test_structures_of_one_blueprint_share_the_part_before_the_dash(self) -> None:
        """A structure without a dash is that of the blueprint itself."""
        assert [is_of_revision("a-1", other) for other in ("a-2", "a", "b-1", "")] == [True, True, False, False]

    def test_structure_depends_on_settings_and_template(self) -> None:
        """Another template or other settings lead to another structure."""
        api = ServiceSettings(name="api")
        names = template("{{ services[0].name }}")
        nodes = blueprint_of(Settings(), names)
        assert nodes.structure != blueprint_of(Settings(services=(api,)), names).structure
        assert A.structure != B.structure

    def test_equal_sources_make_equal_blueprints(self) -> None:
        """A file that was written again with the same text is not an edit."""
        assert blueprint("a") == A
        assert blueprint("a") is not A
        assert blueprint("b") != A

    def test_kept_copy_is_equal_to_its_template(self) -> None:
        """The last good template is in another file. An unchanged template beside it must not become a candidate."""
        source = template("a").source
        kept = blueprint_of(Settings(), compile_template(source, "last-good.cfg.j2"))
        assert kept == A
        assert EditRollout(A, kept).last_good is None

    def test_template_that_cannot_be_rendered_is_an_error(self) -> None:
        """The error names the file and the line."""
        with pytest.raises(TemplateError, match=r"t\.j2:1: 'nonsense' is undefined"):
            blueprint("{{ nonsense }}")

    def test_template_that_is_cut_off_is_an_error(self) -> None:
        """The error names the template."""
        with pytest.raises(TemplateError, match=r"^t\.j2: has no `backend` or `listen` section"):
            blueprint_of(Settings(), compile_template("global\n", "t.j2"))

    def test_services_that_track_another_service_are_read_from_the_template(self) -> None:
        """Only `track` with the same member's server in another service counts."""
        line = "{% for s in services[N].servers %}\nserver {{ s.name }} 10.0.0.1:80 T\n{% endfor %}\n"
        same = "nodes/{{ s.name }}"
        texts = f"track {same}", f"track {same}", "track nodes/one", "track elsewhere/{{ s.name }}", f"cookie {same}"
        source = "".join(
            f"backend s{number}\n{line.replace('N', str(number)).replace('T', text)}"
            for number, text in enumerate(texts)
        )
        services = tuple(
            ServiceSettings(name=name, hosts=(f"{name}.example",)) for name in ("nodes", "s1", "s2", "s3", "s4")
        )
        found = blueprint_of(Settings(services=services), template(source.replace("backend s0", "backend nodes")))
        assert found.tracked_services == {"s1": "nodes"}

    def test_listening_addresses_are_read_from_all_bind_settings(self) -> None:
        """Addresses, wildcards and port ranges are read. A host name or a path gives no address."""
        settings = Settings.model_validate(
            {
                "proxy": {
                    "http_bind": ":80,[2001:db8::1]:8080,ipv4@10.0.0.7:90-91,name:1,*:82-83,:::84,2001:db8::1:85",
                    "stats_bind": "127.0.0.1:1936",
                    "runtime_bind": "",
                },
                "admin": {"listen": "unix:/run/rosterd/admin.sock"},
                "services": [
                    {"name": "web"},
                    {"name": "db", "mode": "tcp", "bind": ":5432"},
                    {"name": "cache", "mode": "tcp", "bind": "10.0.0.7:6379"},
                ],
            }
        )
        own, six, seven = ip_address("10.0.0.9"), ip_address("2001:db8::1"), ip_address("10.0.0.7")
        local = ip_address("127.0.0.1")
        explicit = {(six, 8080), (six, 85), (seven, 90), (seven, 91), (seven, 6379), (local, 1936)}
        made = blueprint_of(settings, compile_template(SHIPPED_SOURCE, "t.j2"))
        by_bind = {(address, port) for address in (own, six, seven, local) for port in range(1, 10_000)}
        assert {at for at in by_bind if at in made.listens_at(frozenset())} == explicit
        every = {(own, port) for port in (80, 82, 83, 84, 5432)}
        assert {at for at in by_bind if at in made.listens_at(frozenset({own}))} == explicit | every

    def test_servers_of_the_template_are_collected_from_several_blueprints(self) -> None:
        """HAProxy may run one blueprint and be about to run the other."""
        first, second = (
            blueprint(f"{{% for service in services %}}backend {{{{ service.name }}}}\n server {own}\n{{% endfor %}}")
            for own in ("sorry 10.0.0.9:80 id 7", "far 10.0.0.8:80")
        )
        assert template_servers_in(first, second) == {"nodes": {"sorry": 7, "far": None}}
        assert template_servers_in() == {}


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (SHIPPED_SOURCE, False),
        ("    # the same on every balancer\n", False),
        ("    # written on {{ balancer.name }}\n", True),
        ("# peers\n{% for each in balancers %}{% endfor %}", True),
    ],
    ids=["shipped", "comment", "tag in a comment", "loop"],
)
def test_balancers_are_tracked_only_for_a_template_that_may_use_them(source, expected):
    assert Template("t", source).may_name_balancers is expected


@pytest.mark.parametrize(
    ("source", "check", "overdue_s"),
    [
        (SHIPPED_SOURCE, {}, 4),
        (SHIPPED_SOURCE, {"timeout_s": 20}, 0),
        (extending(backend="    option forwardfor"), {}, 4),
        (extending(backend="    timeout check 20s"), {}, 0),
        (extending(backend="    timeout check 20s"), {"overdue_s": 3}, 3),
        (WHOLE_TEMPLATE, {}, 0),
    ],
    ids=["shipped", "timeout of the settings", "other line", "own timeout", "own timeout and overdue_s", "no timeout"],
)
def test_template_with_its_own_timeout_has_no_overdue_checks_by_default(source, check, overdue_s):
    settings = Settings(services=(ServiceSettings(name="nodes", check=check),))
    revision = blueprint_of(settings, compile_template(source, "t.j2"))
    assert revision.overdue_s(revision.services[0]) == overdue_s


def test_declared_service_has_overdue_checks_with_the_shipped_template():
    settings = Settings.model_validate({"declared": [{"hosts": ["*"], "wait_for_server_s": 30}]})
    revision = blueprint_of(settings, compile_template(SHIPPED_SOURCE, "t.j2")).with_samples()
    assert {revision.overdue_s(service) for service in revision.services} == {4}
