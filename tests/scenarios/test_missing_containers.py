"""Without stable addresses, a machine that has died for good is missing too."""

import json

from testbed.balancer import Balancer


def test_dead_machine_is_missing_until_its_role_is_complete_and_a_leaver_is_not(tmp_path):
    with Balancer(tmp_path, {"policy": {"stable_addresses": False}}) as balancer:
        balancer.start()
        dead, leaver, staying = webs = [balancer.add_web() for _ in range(3)]
        balancer.wait_served(*webs)
        balancer.remove(leaver)
        dead.crash()
        file = tmp_path / "missing-nodes.json"
        balancer.until(lambda: file.exists() and dead.name in file.read_text(), "the failure")

        balancer.daemon.end()
        stored = json.loads(file.read_text())
        for machine in stored["machines"]:
            machine["since"] -= 60  # the time that a restart may take
        file.write_text(json.dumps(stored))
        balancer.daemon.start()

        def missing():
            return [each["node"] for each in balancer.daemon.status()["missing_nodes"]]

        assert balancer.until(missing, "the problem") == [dead.name]
        assert balancer.daemon.command("status", "--check").returncode == 1
        balancer.wait_served(staying, balancer.add_web())
        balancer.until(lambda: not missing(), "its end")
