"""`log stdout` is lost where the shipped unit starts HAProxy."""

import pytest

from compose import HOME
from rosterd.paths import PACKAGED_DROP_IN, UNIT_DROP_IN
from rosterd.proxy.start_forecast import lost_logs
from rosterd.settings import ProxySettings

SHIPPED = (HOME / "haproxy" / "standalone" / "haproxy.service.conf").read_text()
CONFIG = "global\n    log stdout format raw local0\n    log 127.0.0.1:514 local0\n"


@pytest.mark.parametrize(
    ("files", "lost"),
    [
        ({}, []),
        ({PACKAGED_DROP_IN: SHIPPED}, [2]),
        ({UNIT_DROP_IN: SHIPPED}, [2]),
        ({PACKAGED_DROP_IN: SHIPPED, UNIT_DROP_IN: SHIPPED.replace("=-q ", "=")}, []),
    ],
)
def test_output_is_lost_if_the_unit_has_the_quiet_option(tmp_path, files, lost):
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(text)
    assert [number for (number, _), _ in lost_logs(CONFIG, ProxySettings(), tmp_path)] == lost
