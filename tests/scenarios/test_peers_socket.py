"""The socket over which a reload keeps stick tables, when HAProxy starts as root and has a `user`."""

import os
import pwd
import subprocess
from pathlib import Path

import pytest

from testbed.balancer import PROGRAM
from testbed.haproxy_process import HAProxyProcess
from tests.support.adopted import LOOP, Adopted

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, for HAProxy's `user`")

STICKY = f"    stick-table type ip size 10\n    stick on src\n{LOOP}global\n    user haproxy\n"


def peers_socket(site):
    return Path(f"{site.balancer.haproxy.runtime_socket}.peers")


def test_socket_belongs_to_that_user_alone(tmp_path):
    with Adopted(tmp_path, STICKY) as site:
        site.start()
        found = peers_socket(site).stat()
        assert (found.st_uid, found.st_mode & 0o777) == (pwd.getpwnam("haproxy").pw_uid, 0o600)


@pytest.mark.parametrize("capability", ["chown", "fowner"])
def test_haproxy_starts_and_reloads_if_root_cannot_give_the_socket_away(tmp_path, capability):
    without = ("setpriv", f"--bounding-set=-{capability}", f"--inh-caps=-{capability}")
    with Adopted(tmp_path, STICKY) as site:
        balancer = site.balancer
        balancer.daemon.prefix = without
        balancer.haproxy = HAProxyProcess(tmp_path, prefix=without)
        balancer.haproxy.address = balancer.address
        site.start()
        site.reload()
        assert not peers_socket(site).exists()
        check = [*without, *PROGRAM, "check", "--settings", str(balancer.daemon.settings_file)]
        checked = subprocess.run(check, capture_output=True, text=True, check=False, timeout=120)
        assert checked.returncode == 0, checked.stderr
        assert "empties the table" in checked.stdout + checked.stderr
