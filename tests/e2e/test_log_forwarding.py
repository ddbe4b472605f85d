"""A node's rsyslog in the image, with a collector in the same container."""

import json
import subprocess

import pytest

LATE_COLLECTOR = r"""
cd /run/node
mkdir logs
echo plain >logs/probe.log
cat >collector.conf <<'END'
module(load="imrelp")
input(type="imrelp" port="2514")
template(name="raw" type="string" string="%rawmsg%\n")
action(type="omfile" file="/run/node/collected" template="raw")
END
sh "$NODE_HOME/haproxy/node/rsyslog.sh" 2>/dev/null &
sleep 1
rsyslogd -n -f /run/node/collector.conf -iNONE 2>/dev/null &
timeout 60 sh -c 'until grep -s -m 1 probe collected; do sleep 0.1; done' >&2
"""


@pytest.mark.usefixtures("images")
@pytest.mark.stored_data
def test_json_output_does_not_change_a_line_that_waits_for_the_collector():
    variables = ["--env=LOGS_HOST=127.0.0.1", "--env=LOGS_FORWARD=on", "--env=LOGS_FORMAT=json"]
    run = ["docker", "run", "--rm", "--network=none", *variables, "--entrypoint=sh", "rosterd-balancer"]
    done = subprocess.run([*run, "-c", LATE_COLLECTOR], capture_output=True, text=True, check=True)
    assert json.loads(done.stdout)["message"] == "plain"
    assert json.loads(done.stderr.splitlines()[-1])["text"] == "plain"
