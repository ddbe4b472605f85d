"""No value of the template or of a list reaches a reader of the log, the API, the page or the messages."""

import http.client
import json
from contextlib import closing

from testbed.balancer import Balancer

GOOD = "\nlisten private\n    bind {socket}\n    stats auth admin:hunter{number}\n    acl known src -f {known}\n"
MISTAKES = (
    "    stats auth admin:hunter2 {% if hunter3 hunter4 %}\n",
    "    stats auth admin:{{ hunter5 }}\n",
    "    http-request deny if { hunter6 }\n",
    "    hunter7\n",
    "    server a 192.0.2.1:80 agent-sned hunter8\n",
)


def page_at(daemon, path):
    with closing(http.client.HTTPConnection(*daemon.admin, timeout=30)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


def test_edits_show_their_keywords_and_no_secret(tmp_path):
    def edit(text, event):
        mark = daemon.mark()
        balancer.edit_template(text)
        logged = daemon.wait_event(event, mark)
        shown.append(json.dumps(daemon.status()))
        return logged

    def good(number):
        with_option = plain.replace(" id {{ server.id }}", f" id {{{{ server.id }}}} agent-send hunter{number}")
        return with_option + GOOD.format(socket=tmp_path / "private.sock", number=number, known=known)

    known, shown = tmp_path / "known.lst", []
    known.write_text("192.0.2.1\n")
    with Balancer(tmp_path, {"reload": {"watch_files": True}}) as balancer:
        daemon, plain = balancer.daemon, balancer.template.read_text()
        balancer.start()
        edit(good(0), "proxy.reloaded")
        balancer.wait_served(balancer.add_web())
        changed = edit(good(1), "proxy.reloaded")
        assert "listen private: stats auth" in set(changed["lines_added"]) & set(changed["lines_removed"])

        known.write_text("hunter9\n")
        assert "line 1 of file" in daemon.wait_event("file.rejected")["error"]
        shown.append(json.dumps(daemon.status()))
        known.write_text("192.0.2.1\n")

        for number, mistake in enumerate(MISTAKES):
            error = edit(good(1) + "\n" * number + mistake, "config.candidate_rejected")["error"]
            assert "run `rosterd check`" in error
        assert error.startswith(f"{balancer.template}:")
        assert "`server`" in error
        assert "agent-sned hunter8" in daemon.command("check").stderr

        shown += (daemon.command(command, "--json").stdout for command in ("events", "balancers"))
        shown += (page_at(daemon, path) for path in ("/", "/metrics", "/v1/members"))
        shown += (
            file.read_text()
            for file in (*tmp_path.glob("*.log"), *tmp_path.glob("*.jsonl"))
            if "haproxy" not in file.name
        )
        assert [text for text in map(str, shown) if "hunter" in text] == []
