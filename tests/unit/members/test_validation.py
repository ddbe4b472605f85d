"""Records from the network are parsed into types, or the member is quarantined."""

import re
from ipaddress import IPv4Address, IPv6Address

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from rosterd.escaping import escaped, printable, raw_of, shown_name
from rosterd.members.validation import TagRules, parse_member, parse_status, template_tags
from rosterd.model import AdminState, Member, MemberRecord, Quarantined, ServiceTags, Snapshot, Status
from rosterd.reconcile.state.membership import Membership
from rosterd.serf.node_names import nodes_of
from rosterd.settings import PolicySettings, ServiceSettings
from testbed.members import forms_of, hostile_records, hostile_text, record

SAFE_NAME = re.compile(r"\A[A-Za-z0-9][A-Za-z0-9._-]{0,127}\Z", re.ASCII)
"""A second definition of names that are one plain word for HAProxy, a shell and a terminal."""


def with_tag(tag: str, value: bytes) -> MemberRecord:
    """Return a valid member with this value of one tag."""
    return record("web-1")._replace(tags={b"role": b"backend", tag.encode(): value})


def reason_of(member: Member | Quarantined) -> str:
    """Return the reason for the quarantine of a member."""
    assert isinstance(member, Quarantined), member
    return member.reason


def member_of(member: Member | Quarantined) -> Member:
    """Return a member that is not in quarantine."""
    assert isinstance(member, Member), member
    return member


class TestRecord:
    """A record as a whole."""

    def test_all_fields_of_a_record_are_parsed(self) -> None:
        """Tags without a meaning for rosterd are kept, because people read them."""
        tags = {"node": "shop", "port": "8080", "weight": "10", "state": "drain", "rack": "7"}
        assert parse_member(record("web-1", "10.0.0.9", **tags)) == Member(
            name="web-1",
            node="shop",
            address=IPv4Address("10.0.0.9"),
            role="backend",
            port=8080,
            weight=10,
            state=AdminState.DRAIN,
            tags={"role": "backend", **tags},
        )

    def test_missing_tags_leave_port_and_weight_to_the_service(self) -> None:
        """Without tags the member is ready, and its node has its Serf name."""
        member = member_of(parse_member(record("web-1")._replace(tags={})))
        assert (member.node, member.role, member.port, member.weight) == ("web-1", None, None, None)
        assert member.state is AdminState.READY

    def test_gossip_port_is_not_the_port_of_the_service(self) -> None:
        """The server may listen on any port."""
        assert member_of(parse_member(record("web-1")._replace(port=7946))).port is None

    @given(hostile_records)
    def test_any_record_is_valid_or_quarantined(self, hostile: MemberRecord) -> None:
        """No input raises an exception, and each field of a valid member is within its limits."""
        member = parse_member(hostile)
        if isinstance(member, Quarantined):
            assert member.reason.isprintable()
            assert member.name == printable(hostile.name)
            return
        assert SAFE_NAME.match(member.name)
        assert SAFE_NAME.match(member.node)
        assert member.name.encode() == hostile.name
        assert member.port is None or 1 <= member.port <= 65535
        assert member.weight is None or 0 <= member.weight <= 256
        assert all(text.isprintable() for pair in member.tags.items() for text in pair)

    def test_reason_for_a_quarantine_is_short(self) -> None:
        """It is part of a log line."""
        member = parse_member(record("a")._replace(name=b"\xff" * 2000))
        assert len(reason_of(member)) < 600


class TestName:
    """Names are words in HAProxy's configuration."""

    @pytest.mark.parametrize("name", ["a", "7", "web-1", "Web_1.eu-west", "a" * 128])
    def test_plain_word_is_a_valid_name(self, name: str) -> None:
        """It has letters, digits, dots, underscores and dashes, 128 at most."""
        assert member_of(parse_member(record(name))).name == name

    @pytest.mark.parametrize(
        "name",
        [
            b"",
            b"a" * 129,
            b"-a",
            b".a",
            b"_a",
            b"a b",
            b"a\tb",
            b"a\n",
            b"\na",
            b"a\rb",
            b"a\x00",
            b"a\x00b",
            b'a"b',
            b"a'b",
            b"a#b",
            b"a\\b",
            b"a;b",
            b"a,b",
            b"a/b",
            b"a:b",
            b"a*",
            b"$HOME",
            b"a\x1b[31m",
            b"a\x7f",
            b"\xff",
            "ä".encode(),
            "web-\uff11".encode(),
            "web\u202e1".encode(),
            b"s9 127.0.9.9 backend",
            b"a\nserver evil 10.9.9.9:80 check",
        ],
    )
    def test_member_with_any_other_name_is_quarantined(self, name: bytes) -> None:
        """This includes characters with a meaning for HAProxy, a shell or a terminal, and digits of other scripts."""
        assert reason_of(parse_member(record("x")._replace(name=name))).startswith("name '")

    @pytest.mark.parametrize("name", ["FRONTEND", "BACKEND"])
    def test_member_with_a_reserved_name_of_haproxy_is_quarantined(self, name: str) -> None:
        """It would be taken for HAProxy's own rows in the statistics."""
        assert "reserved by HAProxy" in reason_of(parse_member(record(name)))

    def test_quarantined_member_keeps_its_node_name_if_that_is_valid(self) -> None:
        """People search for the node by this name, above all while something is wrong with it."""
        nodes = {}
        for node in ("shop", "a b"):
            found = parse_member(record("web-1", node=node, port="x"))
            assert isinstance(found, Quarantined)
            nodes[node] = found.node
        assert nodes == {"shop": "shop", "a b": ""}

    def test_quarantined_member_keeps_its_valid_states(self) -> None:
        """Of two states, the one that takes the server further out counts, as for a valid member."""
        tags = {"state": "drain", "state.shop": "maint", "state.blog": "gone", "port": "x"}
        found = parse_member(record("web-1", **tags))
        assert isinstance(found, Quarantined)
        states = [found.state_for(service) for service in ("shop", "blog", "other")]
        assert states == [AdminState.MAINT, AdminState.DRAIN, AdminState.DRAIN]

    def test_tag_node_has_the_same_rules_as_the_name(self) -> None:
        """It is part of log lines, too."""
        assert reason_of(parse_member(with_tag("node", b"a\nb"))) == (
            r"tag node 'a\u000ab' must be 1 to 128 letters, digits, '.', '_' or '-', "
            "and start with a letter or digit"
        )

    def test_long_name_is_cut_in_the_reason(self) -> None:
        """The beginning is enough to recognize it, and the number of missing bytes is given."""
        reason = reason_of(parse_member(record("a" * 300)))
        assert f"'{'a' * 80}' and 220 bytes more" in reason
        assert reason_of(parse_member(record("-" * 80))).startswith(f"name '{'-' * 80}' must be")


class TestAddress:
    """Members can advertise any address."""

    @pytest.mark.parametrize(
        ("packed", "address"),
        [
            (bytes([10, 0, 0, 1]), IPv4Address("10.0.0.1")),
            (bytes([127, 0, 0, 1]), IPv4Address("127.0.0.1")),
            (IPv6Address("2001:db8::1").packed, IPv6Address("2001:db8::1")),
            (IPv6Address("::1").packed, IPv6Address("::1")),
            (IPv6Address("fd00::7").packed, IPv6Address("fd00::7")),
        ],
    )
    def test_address_has_4_or_16_bytes(self, packed: bytes, address: IPv4Address | IPv6Address) -> None:
        """Loopback and private addresses are valid here."""
        assert member_of(parse_member(record("a")._replace(address=packed))).address == address

    def test_mapped_address_is_parsed_as_ipv4(self) -> None:
        """`::ffff:10.0.0.1` and `10.0.0.1` are one machine, and HAProxy shows it as IPv4."""
        mapped = record("a")._replace(address=IPv6Address("::ffff:10.0.0.1").packed)
        assert member_of(parse_member(mapped)).address == IPv4Address("10.0.0.1")

    @pytest.mark.parametrize("length", [0, 1, 3, 5, 15, 17, 100])
    def test_address_of_another_length_is_quarantined(self, length: int) -> None:
        """The reason has the number of bytes."""
        reason = reason_of(parse_member(record("a")._replace(address=bytes(length))))
        assert reason == f"address has {length} bytes, neither 4 nor 16"

    @pytest.mark.parametrize(
        "address",
        ["0.0.0.0", "255.255.255.255", "224.0.0.1", "239.1.2.3", "::", "ff02::1", "::ffff:0.0.0.0", "::ffff:224.0.0.1"],  # noqa: S104  they are refused
    )
    def test_address_that_is_not_one_machine_is_quarantined(self, address: str) -> None:
        """These are unspecified, broadcast and multicast addresses, mapped or not."""
        assert reason_of(parse_member(record("a", address))).endswith("is multicast, reserved or unspecified")

    @pytest.mark.parametrize("address", ["fe80::1", "169.254.169.254", "::ffff:169.254.169.254"])
    def test_link_local_address_is_quarantined(self, address: str) -> None:
        """In IPv6 it needs an interface, which Serf does not send. In IPv4 it leads to the secrets of a cloud."""
        assert "link-local" in reason_of(parse_member(record("a", address)))

    @pytest.mark.parametrize("cloud", ["100.100.100.200", "168.63.129.16", "192.0.0.192", "169.254.169.254"])
    @pytest.mark.parametrize("form", range(6))
    def test_address_of_a_clouds_service_is_refused_in_every_notation(self, cloud: str, form: int) -> None:
        """Such a service answers every program on this machine, also with secrets."""
        address = (cloud, *forms_of(cloud))[form]
        assert "address" in reason_of(parse_member(record("a", address)))

    @pytest.mark.parametrize("target", ["0.1.2.3", "224.0.0.1", "240.0.0.1", "255.255.255.255"])
    @pytest.mark.parametrize("form", range(6))
    def test_address_that_is_not_one_machine_is_refused_in_every_notation(self, target: str, form: int) -> None:
        """The address that is really reached counts."""
        address = (target, *forms_of(target))[form]
        assert "is multicast, reserved or unspecified" in reason_of(parse_member(record("a", address)))

    @pytest.mark.parametrize(
        ("address", "reason"),
        [
            ("169.254.1.1", "is link-local"),
            ("224.0.0.1", "is multicast, reserved or unspecified"),
            ("100.100.100.200", "is a cloud metadata service"),
            ("fd00:ec2::254", "is a cloud metadata service"),
            ("::2", "leads to 0.0.0.2, which is multicast, reserved or unspecified"),
            ("64:ff9b::a9fe:101", "leads to 169.254.1.1, which is link-local"),
            ("64:ff9b::e000:1", "leads to 224.0.0.1, which is multicast, reserved or unspecified"),
            ("64:ff9b::6464:64c8", "leads to 100.100.100.200, which is a cloud metadata service"),
        ],
    )
    def test_reason_names_the_address_that_is_really_reached(self, address: str, reason: str) -> None:
        """It is the only sign of the problem with an address that contains another."""
        assert reason_of(parse_member(record("a", address))) == f"address {address} {reason}"

    @pytest.mark.parametrize("address", ["fd00:ec2::254", "fd20:ce::254", "64:ff9b:1::1", "::", "ff02::1"])
    def test_ipv6_address_that_cannot_serve_is_refused(self, address: str) -> None:
        """Metadata services of clouds have IPv6 addresses, too."""
        assert "address" in reason_of(parse_member(record("a", address)))

    @pytest.mark.parametrize(
        "address", ["100.100.100.199", "192.0.1.1", "fd00:ec3::1", "2001:db8::1", "64:ff9b::a00:1"]
    )
    def test_neighbour_of_a_refused_address_is_valid(self, address: str) -> None:
        """The refused networks must not be wider than needed."""
        assert str(member_of(parse_member(record("a", address))).address) == address


@pytest.mark.parametrize(("state", "wanted"), [(b"ready", "drain"), (b"drain", "drain"), (b"maint", "maint")])
def test_unhealthy_container_is_at_least_drained(state: bytes, wanted: str) -> None:
    record = with_tag("state", state)
    member = parse_member(record._replace(tags={**record.tags, b"registrar.health": b"unhealthy"}))
    assert member.state.value == wanted


class TestNumbers:
    """Tags `port` and `weight`."""

    @pytest.mark.parametrize(("text", "port"), [(b"1", 1), (b"80", 80), (b"65535", 65535)])
    def test_port_is_a_number_from_1_to_65535(self, text: bytes, port: int) -> None:
        """Both limits are valid ports."""
        assert member_of(parse_member(with_tag("port", text))).port == port

    @pytest.mark.parametrize(("text", "weight"), [(b"0", 0), (b"1", 1), (b"256", 256)])
    def test_weight_is_a_number_from_0_to_256(self, text: bytes, weight: int) -> None:
        """HAProxy sends no new requests to a server of weight 0, and accepts 256 at most."""
        assert member_of(parse_member(with_tag("weight", text))).weight == weight

    def test_number_with_leading_zeros_is_decimal(self) -> None:
        """It has five digits at most, and is never octal."""
        assert member_of(parse_member(with_tag("port", b"00080"))).port == 80

    @pytest.mark.parametrize(
        "text",
        [
            b"",
            b"8 0",
            b"+80",
            b"-1",
            b"8_0",
            b"0x50",
            b"80.0",
            b"1e3",
            b"000080",
            b"80\x00",
            "\uff18\uff10".encode(),
            "²".encode(),
            b"\xb2",
            b"9" * 400,
        ],
    )
    @pytest.mark.parametrize("tag", ["port", "weight"])
    def test_only_ascii_digits_are_numbers(self, tag: str, text: bytes) -> None:
        """Python's `int` would accept some of the others."""
        assert reason_of(parse_member(with_tag(tag, text))).startswith(f"tag {tag} '")

    @pytest.mark.parametrize(("tag", "text"), [("port", b"0"), ("port", b"65536"), ("weight", b"257")])
    def test_number_outside_its_range_is_quarantined(self, tag: str, text: bytes) -> None:
        """The reason has the range."""
        assert "is not a number from" in reason_of(parse_member(with_tag(tag, text)))


class TestState:
    """Tag `state`."""

    @pytest.mark.parametrize("state", AdminState)
    def test_ready_drain_and_maint_are_states(self, state: AdminState) -> None:
        """An operator can set no other state."""
        assert member_of(parse_member(with_tag("state", state.value.encode()))).state is state

    @pytest.mark.parametrize("text", [b"", b"drained", b"down", b"\xff"])
    def test_any_other_state_is_quarantined(self, text: bytes) -> None:
        """A typing error must not put a server into service."""
        assert reason_of(parse_member(with_tag("state", text))).endswith("is not one of ready, drain, maint")


@pytest.mark.parametrize("typed", [" {} ", "{}\r\n", "\t{}"])
def test_whitespace_around_tags_and_the_case_of_a_state_are_ignored(typed: str) -> None:
    tags = {"role": "backend", "node": "shop", "port": "81", "weight": "50", "state": "DRAIN", "state.a": "Maint"}
    raw = {typed.format(tag).encode(): typed.format(value).encode() for tag, value in tags.items()}
    member = member_of(parse_member(record("web-1")._replace(tags=raw)))
    assert (member.role, member.node) == ("backend", "shop")
    assert member.tags_for("b") == ServiceTags(81, 50, AdminState.DRAIN)
    assert member.tags_for("a").state is AdminState.MAINT
    (node,) = nodes_of([record("web-1")._replace(tags=raw)])
    assert (node.node, node.state, node.service_states) == ("shop", "drain", {"a": "maint"})


@pytest.mark.parametrize("tags", [{"state": "drain", "state ": "ready"}, {"state ": "ready", "state": "drain"}])
def test_tag_that_commands_set_wins_over_one_with_whitespace(tags: dict[str, str]) -> None:
    assert member_of(parse_member(record("a", **tags))).state is AdminState.DRAIN


def test_tag_of_another_program_is_ignored_until_its_suffix_names_a_service() -> None:
    reply = Snapshot((record("a", **{"port.metrics": "9100/tcp", "state.owner": "ops"}),), 0)
    membership, services = Membership(), [ServiceSettings(name="nodes")]
    membership.advance(reply, 0.0, PolicySettings(), served=(), services=services)
    assert member_of(membership.table.entries["a"].subject).service_tags == {}
    membership.advance(reply, 1.0, PolicySettings(), served=(), services=[*services, ServiceSettings(name="metrics")])
    assert reason_of(membership.table.entries["a"].subject).startswith("tag port.metrics '9100/tcp'")


def test_changing_tag_of_another_program_is_no_flapping() -> None:
    membership, services = Membership(), [ServiceSettings(name="nodes")]
    for number in range(3):
        reply = Snapshot((record("a", **{"weight.cache": str(number)}),), 0)
        membership.advance(reply, float(number), PolicySettings(), served={"a"}, services=services)
    assert not membership.penalties


class TestStatus:
    """The status that Serf reports."""

    @pytest.mark.parametrize("status", [Status.ALIVE, Status.LEAVING, Status.LEFT, Status.FAILED])
    def test_each_status_of_serf_is_known(self, status: Status) -> None:
        """They have the same names in rosterd."""
        assert parse_status(status.value.encode()) is status

    @pytest.mark.parametrize("text", [b"none", b"", b"unseen", b"Alive", b"alive\n", b"\xff"])
    def test_unknown_status_is_none(self, text: bytes) -> None:
        """Serf reports `none` for a member without a known state. `unseen` is a status of rosterd, not of Serf."""
        assert parse_status(text) is None


class TestPrintable:
    """Untrusted text that is only shown."""

    @pytest.mark.parametrize(
        ("text", "shown"),
        [
            (b"web-1", "web-1"),
            ("käse".encode(), "käse"),
            (b"a\nb", r"a\u000ab"),
            (b"a\x1b[31m", r"a\u001b[31m"),
            (b"\xff\xfe", r"\xff\xfe"),
            (b"a\\b", r"a\\b"),
            ("a\u202eb".encode(), r"a\u202eb"),
            ("\U000e0001".encode(), r"\U000e0001"),
        ],
    )
    def test_unprintable_text_is_escaped(self, text: bytes, shown: str) -> None:
        """These are control characters, marks for the direction of writing, and bytes that are no text."""
        assert printable(text) == shown

    @given(st.text(st.characters()))
    @example("\ud800\U000e0001\x1b")
    def test_escaped_sentence_keeps_printable_characters(self, text: str) -> None:
        """A backslash stays as it is, because nothing parses the sentence. Each other character is escaped alone."""
        shown = escaped(text)
        assert shown.isprintable()
        assert shown == "".join(char if char == "\\" else escaped(char) for char in text)

    def test_printable_name_in_a_sentence_is_not_escaped_twice(self) -> None:
        """A backslash in a sentence stays as it is."""
        assert escaped(printable(b"a\x1b")) == r"a\u001b"

    @given(hostile_text)
    @example("\ue0001".encode())
    @example("\U000e0001".encode())
    @example("\U00100000".encode())
    def test_printable_text_can_be_converted_back(self, text: bytes) -> None:
        """So two different names are never shown as one."""
        shown = printable(text)
        assert shown.isprintable()
        assert raw_of(shown) == text

    def test_short_escape_is_distinct_from_a_long_one(self) -> None:
        """A private character with a digit after it is not one character of another plane."""
        assert printable("\ue0001".encode()) != printable("\U000e0001".encode())

    @given(st.text())
    @example(r"\x41\\\u0041")
    def test_any_text_can_be_converted_to_bytes(self, shown: str) -> None:
        """People may write escapes that the daemon does not write, with the same meaning."""
        raw = raw_of(shown)
        assert raw_of(printable(raw)) == raw

    @pytest.mark.parametrize("shown", [r"\ud800", r"web\U0000dfff"])
    def test_escape_that_is_no_character_is_refused(self, shown: str) -> None:
        """People may write escapes that the daemon never writes."""
        with pytest.raises(ValueError, match="surrogates not allowed"):
            raw_of(shown)


def test_very_long_name_is_cut_and_has_a_digest() -> None:
    """Serf has no limit for names, but log lines need one. The digest keeps two long names apart."""
    long = b"x" * 60_000
    shown = shown_name(long)
    assert len(shown) < 120
    assert shown.startswith("xxx")
    assert shown_name(long + b"y") != shown
    assert shown_name(b"x" * 255) == "x" * 255
    assert isinstance(parse_member(MemberRecord(long, b"\x0a\x00\x00\x01", 1, {}, b"alive")), Quarantined)


class TestServiceTags:
    """Tags that apply to one service."""

    def test_tag_for_a_service_takes_precedence_over_the_plain_one(self) -> None:
        """One node may serve in several services."""
        tags = {"port": "80", "weight": "7", "port.grpc": "9000", "weight.grpc": "0"}
        member = member_of(parse_member(record("a", **tags)))
        assert member.tags_for("grpc") == ServiceTags(9000, 0, AdminState.READY)
        assert member.tags_for("web") == ServiceTags(80, 7, AdminState.READY)

    @pytest.mark.parametrize(
        ("plain", "own", "found"),
        [
            ("ready", "drain", "drain"),
            ("drain", "ready", "drain"),
            ("drain", "maint", "maint"),
            ("maint", "drain", "maint"),
        ],
    )
    def test_state_that_takes_the_server_further_out_counts(self, plain: str, own: str, found: str) -> None:
        """An older tag must not keep traffic on a node that an operator drains before a reboot."""
        member = member_of(parse_member(record("a", **{"state": plain, "state.grpc": own})))
        assert member.tags_for("grpc").state is AdminState(found)
        assert member.tags_for("web").state is AdminState(plain)

    @pytest.mark.parametrize(("tag", "value"), [("port.a", "0"), ("weight.a", "257"), ("state.a", "off")])
    def test_reason_has_the_tag_with_the_invalid_value(self, tag: str, value: str) -> None:
        """The member is quarantined, as for a plain tag."""
        found = parse_member(record("a", **{tag: value}), TagRules.of([ServiceSettings(name="a")]))
        assert reason_of(found).startswith(f"tag {tag} '{value}' is not")

    @pytest.mark.parametrize("tag", ["port", "port.", "ports.a", "port.a b", "port.-a", "a.port"])
    def test_tag_without_a_valid_service_name_is_ignored(self, tag: str) -> None:
        """It may belong to another program."""
        member = member_of(parse_member(record("a", **{tag: "1"})))
        assert member.service_tags == {}


class TestTagsForTemplates:
    """Tags that `services.tags` lists, each with a pattern."""

    ZONED = ServiceSettings(name="nodes", tags={"zone": "[^x]+"})

    @pytest.mark.parametrize("value", ["eu-1", "a.b:c/d_e", "a" * 64])
    def test_value_that_matches_its_pattern_is_available_in_templates(self, value: str) -> None:
        """It is one word of HAProxy's configuration."""
        member = member_of(parse_member(record("a", zone=value), TagRules.of([self.ZONED])))
        assert template_tags(member.tags, self.ZONED.tags) == {"zone": value}

    @pytest.mark.parametrize("value", ["x", "a" * 65, "a b", "a\nserver", "${HOME}", "%[src]", "é", "\\", ""])
    def test_member_with_an_unsafe_value_or_one_that_does_not_match_is_quarantined(self, value: str) -> None:
        """The pattern alone would allow all but the first."""
        found = parse_member(record("a", zone=value), TagRules.of([self.ZONED]))
        assert ("does not match [^x]+" if value == "x" else "must be 1 to 64 letters") in reason_of(found)
        assert "services.tags of nodes" in reason_of(found)
        assert template_tags({"zone": value}, self.ZONED.tags) == {"zone": ""}

    def test_member_without_the_tag_or_of_another_service_is_valid(self) -> None:
        """So a new tag takes no server out."""
        member_of(parse_member(record("a"), TagRules.of([self.ZONED])))
        member_of(parse_member(record("a", role="other", zone="x"), TagRules.of([self.ZONED])))
