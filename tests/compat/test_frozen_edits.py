"""What 0.13.0 has begun to keep of edits, in a running HAProxy and in files, which freeze_balancer.py has recorded."""

import json
import os
import re
import shutil
from datetime import datetime

import pytest

from testbed.balancer import replace
from tests.compat.freeze_balancer import (
    EDITED_LISTS,
    LISTS,
    STATE_DIR,
    WITH_STICK_RULE,
    settings_in_own_folder,
    start_with_edited_lists,
)
from tests.compat.frozen_engine import FROZEN
from tests.compat.releases import LAST, PRESENT, TREE, V0_13, ShippedBalancer, since, sparing
from tests.support.applying import Edited, apply

pytestmark = [pytest.mark.stored_data, pytest.mark.parametrize("commit", sparing(since(V0_13), also=V0_13))]


def blocked(balancer):
    return {path for path in ("/first", "/second", "/third", "/by-tool") if balancer.get(path=path)[0] == 403}


def owner(balancer, name):
    return balancer.get(path=f"/owned/{name}")[2]["x-owner"]


def uptime_s(balancer):
    return int(re.search(r"Uptime_sec: (\d+)", balancer.haproxy.ask("show info"))[1])


def reload(balancer):
    balancer.succeed(PRESENT, "reload")
    balancer.wait_converged()


def test_haproxy_starts_with_the_last_good_copies_of_lists(tmp_path, commit):
    """The copies of the edited files are those of the edits, which no reload has loaded."""
    with ShippedBalancer(tmp_path, PRESENT) as balancer:
        shutil.copytree(FROZEN / commit / "lists", tmp_path, dirs_exist_ok=True)
        for name in EDITED_LISTS:
            (tmp_path / name).unlink()
        config = balancer.haproxy.config
        text = config.read_text().replace(STATE_DIR, str(tmp_path)).replace("/opt/rosterd", str(TREE))
        config.write_text(re.sub(r"127\.77\.\d+\.\d+", balancer.address, text))
        balancer.agent.start()
        balancer.daemon.start()
        balancer.until(lambda: config.read_text().count("\n#copy ") == len(LISTS), "a copy of each list in the file")
        balancer.start_haproxy()
        balancer.wait_converged()
        balancer.wait_served(balancer.add_web())
        assert blocked(balancer) == {"/second"}
        assert (owner(balancer, "a"), owner(balancer, "b")) == ("grace", "two words")
        (banned,) = (line for line in balancer.haproxy.ask("show acl").splitlines() if "banned.lst" in line)
        assert balancer.haproxy.ask(f"show acl #{banned.split()[0]}").split()[1:] == ["192.0.2.1"]


def test_run_time_entries_outlive_an_upgrade_and_a_rollback(tmp_path, commit, release):
    """Only the stored copies tell the entries of a tool from those of a file that is edited between two daemons."""
    with ShippedBalancer(tmp_path, release) as balancer:
        start_with_edited_lists(balancer)
        balancer.haproxy.ask("add acl blocked.lst /by-tool")
        balancer.haproxy.ask("set map owners.map /owned/a tool")
        upgrade, rollback = (PRESENT, "/third"), (release, "/first")
        for following, path in (upgrade, rollback) if commit == LAST else (upgrade,):
            assert balancer.daemon.end() == 0
            replace(tmp_path / "blocked.lst", f"{path}\n")
            balancer.daemon.program = following.program
            balancer.daemon.start()
            balancer.wait_ready()
            balancer.until(lambda path=path: blocked(balancer) == {path, "/by-tool"}, "the edit")
            reload(balancer)
            assert blocked(balancer) == {path, "/by-tool"}
            assert (owner(balancer, "a"), owner(balancer, "b")) == ("tool", "two words")


def test_stick_table_and_moved_server_outlive_an_upgrade(tmp_path, release):
    with ShippedBalancer(tmp_path, release) as balancer:
        balancer.edit_template(WITH_STICK_RULE)
        balancer.start()
        balancer.wait_converged()
        balancer.haproxy.ask("set table sticky key 192.0.2.7 data.server_id 1")
        balancer.haproxy.ask("set server sticky/static addr 127.0.0.2; set weight sticky/static 7")
        # Up to 2.8, HAProxy hands no table over in its first 5 s.
        balancer.until(lambda: uptime_s(balancer) > 6, "the worker to be old enough")
        balancer.switch_to(PRESENT)
        reload(balancer)
        balancer.until(lambda: "key=192.0.2.7 " in balancer.haproxy.ask("show table sticky"), "the table")
        server = balancer.running_server("static", "sticky")
        assert (str(server.address), server.weight) == ("127.0.0.2", 7)


def unpack(files, directory):
    for name, file in files.items():
        if file["text"] is None:
            (directory / name).mkdir(exist_ok=True)
        else:
            is_own = name.endswith(".json")  # digests cover the operator's files
            (directory / name).write_text(file["text"].replace(STATE_DIR, str(directory)) if is_own else file["text"])
        (directory / name).chmod(int(file["mode"], 8))


@pytest.mark.skipif(os.geteuid() != 0, reason="`rosterd apply` needs root")
def test_apply_takes_back_a_killed_run_and_deletes_what_was_recorded(tmp_path, commit):
    files = json.loads((FROZEN / commit / "applied-folder.json").read_bytes())
    with ShippedBalancer(tmp_path, PRESENT) as balancer:
        site = Edited(balancer, settings_in_own_folder(balancer), tmp_path / "public", tmp_path / "private")
        unpack(files, tmp_path)
        balancer.start()
        balancer.add_web(name="web1")  # the killed edit's check keeps it down
        balancer.until(lambda: balancer.running_server("web1"), "the server")
        (own,) = balancer.until(lambda: balancer.daemon.get("/v1/balancers")["balancers"], "the own row")
        applied = json.loads(files[".etc.apply/applied.json"]["text"])
        assert (own["applied"]["digest"], own["applied"]["by"]) == (applied["digest"], "ada")
        assert datetime.fromisoformat(own["applied"]["at"]).timestamp() == applied["at"]

        for folder in (site.public / "lists", site.public / "pages", site.private / "keys"):
            folder.mkdir(parents=True)
        shutil.copy(balancer.daemon.settings_file, site.public)
        template = files[".etc.apply/root/unjudged/haproxy.cfg.j2"]["text"]
        (site.public / "haproxy.cfg.j2").write_text(template)
        assert "HAProxy serves with them" in apply(site)["error"]
        assert balancer.template.read_text() == template
        keys = {name: file for name, file in site.installed().items() if name.startswith("keys/")}
        assert keys == {"keys/old": (b"the old key\n", 0o100640)}

        assert sorted(apply(site)["deleted"]) == ["keys/old", "lists/kept.lst", "pages/left.html"]
        assert [each.read_text() for each in site.store.glob("root/kept/*/lists/deleted.lst")] == [
            "lists/deleted.lst\n"
        ]
