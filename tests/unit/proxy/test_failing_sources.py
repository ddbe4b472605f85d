"""When `usesrc` lacks the right to use a foreign address."""

from dataclasses import replace
from pathlib import Path

import pytest

from rosterd.paths import UNIT_DROP_IN
from rosterd.proxy.process import Capability, ProcessContext
from rosterd.proxy.start_forecast import failing_sources
from rosterd.settings import ProxySettings

TEXT = "backend web\nsource 0.0.0.0 usesrc clientip\n"
UNPRIVILEGED = ProcessContext(Path("/"), None, None, 100, 100, 1 << Capability.NET_BIND_SERVICE, None, False)


def fails(root, text=TEXT, running=None, **keys):
    return bool(list(failing_sources(text, ProxySettings(**keys), running, root)))


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("source 0.0.0.0 usesrc client", True),
        ("server a 192.0.2.1:80 source 0.0.0.0 usesrc hdr_ip(x-forwarded-for,-1)", True),
        ("default-server source 0.0.0.0 usesrc 192.0.2.77:4000", True),
        ("source 0.0.0.0 usesrc 127.0.0.1", False),
        ("source 192.0.2.77 # usesrc clientip", False),
        ("http-request set-header usesrc clientip", False),
    ],
)
def test_only_a_foreign_address_needs_the_capability(tmp_path, line, expected):
    assert fails(tmp_path, f"backend web\n{line}\n") is expected


@pytest.mark.parametrize("capability", [Capability.NET_RAW, Capability.NET_ADMIN])
def test_running_haproxy_with_the_capability_or_one_that_starts_as_root_is_fine(tmp_path, capability):
    assert not fails(tmp_path, running=replace(UNPRIVILEGED, capabilities=1 << capability))
    assert not fails(tmp_path, user="haproxy")


def test_drop_in_counts_with_both_keys_and_only_before_the_start(tmp_path):
    file = (tmp_path / UNIT_DROP_IN).with_name("override.conf")
    file.parent.mkdir(parents=True)
    file.write_text("[Service]\nAmbientCapabilities=CAP_NET_RAW\n")
    assert fails(tmp_path)
    file.write_text("[Service]\nAmbientCapabilities=CAP_NET_RAW\nCapabilityBoundingSet=CAP_NET_RAW\n")
    assert not fails(tmp_path)
    assert fails(tmp_path, running=UNPRIVILEGED)
