"""A settings file with thousands of mistakes, as when a list was saved under its name."""

from testbed.balancer import Balancer, replace


def test_rejection_names_the_first_keys_and_counts_the_rest(tmp_path):
    with Balancer(tmp_path) as balancer:
        balancer.start()
        file = balancer.daemon.settings_file
        keys = "".join(f"health_check_address_of_customer_{number} = 1\n" for number in range(20_000))
        replace(file, file.read_text().replace("[proxy]\n", f"[proxy]\n{keys}"))

        def mistakes():
            """On a busy machine, the daemon may first report that reading takes too long."""
            errors = (each["error"] for each in balancer.daemon.events("config.candidate_rejected"))
            return [each for each in errors if "not read within" not in each]

        error = balancer.until(mistakes, "the rejection")[0]

        assert error.startswith(f"proxy.health_check_address_of_customer_0 ({file}): there is no such key")
        checked = balancer.daemon.command("check")
        assert checked.returncode == 3
        assert "19,900 further mistakes" in checked.stdout + checked.stderr
