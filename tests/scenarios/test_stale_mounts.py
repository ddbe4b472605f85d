"""Files are mounted alone, as with `docker run -v FILE:FILE`. The test edits them as the host would."""

import shutil
import subprocess
import sys

from testbed.balancer import Balancer
from testbed.receivers import webhook
from tests.support.mounting import with_mounts

WITH_A_LIST = """{{% extends "rosterd:shipped" %}}
{{% block frontend %}}
    http-request deny if {{ src -f {file} }}
    http-response set-header X-Edit first
{{% endblock %}}
"""


def stale_files(balancer):
    return {each["subject"] for each in balancer.daemon.status()["problems"] if each["kind"] == "stale mount"}


def test_replaced_files_are_a_problem_until_they_are_mounted_again(tmp_path):
    with webhook() as hook, Balancer(tmp_path) as balancer:
        daemon, host, blocked = balancer.daemon, tmp_path / "host", tmp_path / "blocked.lst"

        def wait_header(value):
            balancer.until(lambda: balancer.get()[2].get("x-edit") == value, f"the header {value}")

        balancer.write_settings({"notify": {"urls": [hook.url], "after_s": 0}, "reload": {"watch_files": True}})
        blocked.write_text("192.0.2.1\n")
        balancer.edit_template(WITH_A_LIST.format(file=blocked))
        files = (balancer.template, daemon.settings_file, blocked)
        host.mkdir()
        template, *others = (shutil.copy(file, host) for file in files)
        mounts = "; ".join(f"mount --bind host/{file.name} {file.name}" for file in files)
        daemon.prefix = with_mounts(mounts, tmp_path)
        balancer.start()
        balancer.wait_served(balancer.add_web())

        with balancer.traffic(rate=20):
            (host / balancer.template.name).write_text(WITH_A_LIST.format(file=blocked).replace("first", "second"))
            wait_header("second")
            assert stale_files(balancer) == set()

            subprocess.run(["sed", "-i", "s/second/third/", template], check=True)
            subprocess.run(["sed", "-i.bak", "", *others], check=True)
            balancer.until(lambda: stale_files(balancer) == set(map(str, files)), "the stale mounts")
            assert daemon.status()["sync"]["text"] == "stale mount"
            assert daemon.command("status", "--check").returncode == 1
            balancer.until(lambda: any(str(balancer.template) in each for each in hook.messages), "the message")

            balancer.restart_daemon()
            wait_header("third")
            assert stale_files(balancer) == set()


def test_check_says_that_it_has_read_a_replaced_file(tmp_path):
    with Balancer(tmp_path) as balancer:
        balancer.write_settings()
        name = balancer.template.name
        prefix = with_mounts(f"cp {name} source; mount --bind source {name}; sed -i '' source", tmp_path)
        command = (*prefix, sys.executable, "-m", "rosterd", "check", "--settings", balancer.daemon.settings_file)
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        assert f"{balancer.template} is mounted alone" in done.stderr
