"""The daemon and `check` take the listeners from an operator's file."""

from testbed.balancer import PROGRAM, STATS_PORT, Balancer
from testbed.web_server import WebServer
from tests.support.mounting import with_mounts
from tests.support.own_file import PLAIN, findings_in


def listening_at(*binds):
    return PLAIN.replace("{{ proxy.http_bind }}", ",".join(binds))


def test_app_on_a_port_that_only_the_settings_name_serves(tmp_path):
    with Balancer(tmp_path) as balancer:
        bind, app = f"{balancer.address}:{balancer.haproxy.port}", WebServer.start(balancer.address)
        balancer.write_settings({"proxy": {"http_bind": f"{balancer.address}:{app.port}"}})
        balancer.edit_template(listening_at(bind))
        try:
            balancer.start()
            balancer.add_neighbour("app", {"role": "backend", "port": str(app.port)})
            balancer.until(lambda: balancer.answering() == {balancer.address}, "the app to answer")
        finally:
            app.kill()
        routing = balancer.daemon.status()["services"][0]["routing"]
        assert (routing["bind"], routing["urls"]) == (bind, [f"http://*:{balancer.haproxy.port}/"])
        assert "contradicted-setting" in findings_in(balancer.daemon.command("check", "--json"))


def test_edit_that_closes_keepaliveds_port_is_a_warning(tmp_path):
    with Balancer(tmp_path) as balancer:
        clients, checked = f"{balancer.address}:{balancer.haproxy.port}", f"{balancer.address}:{STATS_PORT}"
        (folder := tmp_path / "etc/keepalived").mkdir(parents=True)
        (folder / "keepalived.conf").write_text(f"$HAPROXY={checked.replace(':', ' ')}\n$ROSTERD=127.0.0.1 9780\n")
        prefix = with_mounts('mount -t overlay overlay -o "lowerdir=$PWD/etc:/etc" /etc', tmp_path)
        daemon = balancer.daemon
        daemon.program = (*prefix, *PROGRAM)

        def objects():
            return any(each["kind"] == "shared address" for each in daemon.status()["problems"])

        balancer.edit_template(listening_at(clients))
        balancer.start()
        balancer.until(objects, "the warning")
        assert "closed-check-port" in findings_in(daemon.command("check", "--json"))
        balancer.edit_template(listening_at(clients, checked))
        balancer.until(lambda: not objects(), "the end of the warning")
        assert "closed-check-port" not in findings_in(daemon.command("check", "--json"))
