"""A clone joins with the tag `node` of its original."""

from testbed.balancer import Balancer
from tests.support.own_file import HEAD, backend


def test_clone_is_a_warning_until_it_leaves(tmp_path):
    with Balancer(tmp_path) as balancer:

        def warnings():
            return [each["text"] for each in balancer.daemon.status()["problems"] if each["kind"] == "same cookie"]

        balancer.edit_template(HEAD + backend("nodes", "cookie S insert", options="check cookie {{ server.node }}"))
        balancer.start()
        original = balancer.add_web(node="web1")
        balancer.wait_served(original, balancer.add_web(node="web2"))
        assert warnings() == []
        clone = balancer.add_web(node="web1")
        (text,) = balancer.until(warnings, "the warning")
        assert (original.name in text, clone.name in text) == (True, True)
        assert balancer.daemon.command("status", "--check").returncode == 1
        balancer.wait_joined(clone)
        balancer.leave(clone)
        balancer.until(lambda: not warnings(), "the end of the warning")
