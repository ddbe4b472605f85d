"""Backends of a configuration text that HAProxy can create at run time."""

import pytest

from rosterd.model import BackendSections
from rosterd.proxy.config_text.parser import frame_digest, read_contents

TEXT = """\
defaults all
    mode http
frontend f from all
    default_backend web
defaults shared from all
    balance random
backend web from shared
    load-server-state-from-file global
    guid web
    default-server check
    server a 10.0.0.1:80
"""
SHOP = "backend shop from shared\n    server b 10.0.0.2:80\n"
MEMBERS = {"web": {"a"}, "shop": {"b"}}


def found(text: str) -> BackendSections:
    """Return the backends of a text that can be created at run time."""
    return read_contents(text, MEMBERS).backends


def test_backend_with_only_server_lines_is_created_at_run_time() -> None:
    sections = found(TEXT + SHOP)
    assert sections.names == {"web": "shared", "shop": "shared"}
    assert sections.bases == {"shared": ("all", "balance random")}


@pytest.mark.parametrize(
    "section",
    [
        "backend shop\n",
        "backend shop from shared\n    cookie x insert\n",
        "backend shop from shared\n    server sorry 10.0.0.9:80\n",
        "listen shop from shared\n    bind :81\n",
        ".if feature(QUIC)\nbackend shop from shared\nbackend other from shared\n.endif\n",
    ],
)
def test_backend_with_any_other_line_needs_a_reload(section: str) -> None:
    assert "shop" not in found(TEXT + section).names


def test_section_after_a_condition_is_made_at_run_time() -> None:
    assert "shop" in found(f"{TEXT}.if feature(QUIC)\nfrontend quic from all\n.endif\n{SHOP}").names


def test_defaults_without_a_base_come_and_go_with_their_sections() -> None:
    assert found(TEXT.replace("shared from all", "shared")).bases == {"shared": ("", "balance random")}


@pytest.mark.parametrize("user", ["frontend other from shared\n", "defaults other from shared\n"])
def test_defaults_used_by_another_section_stay_in_the_frame(user: str) -> None:
    sections = found(TEXT + user)
    assert (sections.names, sections.bases) == ({"web": "shared"}, {})


def test_defaults_used_without_their_name_stay_in_the_frame() -> None:
    assert found(f"{TEXT}frontend other\n").bases == {}


def test_backends_created_at_run_time_are_not_part_of_the_digest() -> None:
    one, other = (frame_digest(read_contents(text, MEMBERS)) for text in (TEXT, TEXT + SHOP))
    assert one == other
    assert one != frame_digest(read_contents(TEXT.replace("mode http", "mode tcp"), MEMBERS))
