"""Scripts of everyday commands, and their exit codes.

    python -m tests.compat.everyday COMMIT > tests/compat/exit-codes/COMMIT.txt

records a release, as root: its own commands with its own daemon. Record it again after adding a command.
A line is `CODE SCENE: COMMAND`. Commands that the release does not have are left out.
"""

import shlex
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from rosterd_node.member.join_token import Token, encode
from tests.compat.releases import LAST, ShippedBalancer, install
from tests.support.clean_environment import clean_environment
from tests.support.node_machine import KEY, node_machine

RECORDS = Path(__file__).with_name("exit-codes")
WRONG_USAGE = 2
STOPPED = "stopped"

INSPECT = """
version
version --json
version --running
check
render
plan
plan --json
status
status --json
status --check
status --unhealthy
status --service nodes
top -n 1
members
members --json
events
events --acts --json
explain web1
explain nodes
explain nobody
balancers
balancers --json
keys list
keys rotate --dry-run --keyring /nonexistent
record -
render --members /nonexistent
guard override
roll --dry-run true
roll --dry-run --match role=nothing true
"""

CHANGE = """
drain nobody
drain web1
drain web1
ready web1
maint web1 --json
ready web1 --json
drain web1/nodes
ready web1/nodes
"""

BALANCER = {
    "running": f"""{INSPECT}{CHANGE}
drain web1 --wait 30 --reason update
ready web1 --wait 30
ready web1
roll --after web1 --wait 30 true
roll --after web1 --wait 30 false
ready web2
""",
    STOPPED: f"""{INSPECT}{CHANGE}
roll true
drain web1 --wait 1
""",
}

NODE = {
    "running": """
join - --role backend --port {port} --name web1 --address {address}
status
token
tag zone=a
drain
ready --wait 0
leave
leave
join - --role backend --port {port} --name web1 --address {address}
""",
    STOPPED: """
status
drain
ready --wait 0
leave --force
""",
}
"""The node is the last one of its service."""


def recorded_codes():
    lines = (RECORDS / f"{LAST}.txt").read_text(encoding="utf-8").splitlines()
    return {step: int(code) for code, _, step in (line.partition(" ") for line in lines)}


def steps(program, script, scenes):
    """Yield the scene, the name and the words of each command; a repeated command gets a number."""
    for scene in scenes:
        lines = [line for line in script[scene].splitlines() if line]
        for index, line in enumerate(lines):
            count = lines[: index + 1].count(line)
            yield scene, f"{scene}: {program} {line}{f' #{count}' if count > 1 else ''}", line


def start_balancers(stack, directory, release, beside):
    """Start a balancer, and one of the release `beside` if there is one."""
    balancers = []
    for name, each in {"a": release, "b": beside}.items():
        if each:
            (directory / name).mkdir()
            balancer = stack.enter_context(ShippedBalancer(directory / name, each, KEY))
            balancer.agent.join = tuple(other.agent.gossip for other in balancers)
            balancer.start()
            balancers.append(balancer)
    return balancers


def play(balancer, all_steps, run, only):
    """Return the exit code and the output of each step, or of those in `only`."""
    results = {}
    for scene, name, line in all_steps:
        if scene == STOPPED and balancer.daemon.process.poll() is None:
            assert balancer.daemon.end() == 0
        if only is None or name in only:
            results[name] = run(line)
    return results


def on_balancer(directory, release, beside=None, only=None):
    """Run the commands of `rosterd` for two web nodes. Beside another balancer the daemon is not stopped."""
    with ExitStack() as stack:
        balancers = start_balancers(stack, directory, release, beside)
        first = balancers[0]
        nodes = [first.add_node(beside or release, name) for name in ("web1", "web2")]
        for balancer in balancers:
            balancer.wait_served(*nodes)

        def run(line):
            done = first.command(release, *shlex.split(line))
            if line.startswith("ready") and done.returncode == 0 and first.daemon.process.poll() is None:
                for balancer in balancers:
                    balancer.wait_served(*nodes)
            return done.returncode, done.stderr

        return play(first, steps("rosterd", BALANCER, ["running"] if beside else BALANCER), run, only)


def on_node(directory, release, beside=None, only=None):
    """Run the commands of `rosterd-node`, which need root."""
    with ExitStack() as stack:
        machine = stack.enter_context(node_machine(directory / "web1"))
        first, *_ = start_balancers(stack, directory, release, beside)
        token = encode(Token((first.address,), KEY, int(time.time()) + 3600))
        program = ("env", "-C", str(release.tree), sys.executable, "-m", "haproxy.node.node_command")

        def run(line):
            process = machine.spawn(*program, *line.format(port=machine.web.port, address=machine.web.address).split())
            output, _ = process.communicate(token)
            return process.returncode, output

        return play(first, steps("rosterd-node", NODE, ["running"] if beside else NODE), run, only)


def record(commit):
    with clean_environment(), tempfile.TemporaryDirectory() as folder:
        release = install(commit, Path(folder, "release"))
        for script in (on_balancer, on_node):
            for step, (code, _) in script(Path(tempfile.mkdtemp(dir=folder)), release).items():
                if code != WRONG_USAGE:
                    yield f"{code} {step}\n"


if __name__ == "__main__":
    sys.stdout.writelines(record(sys.argv[1]))
