"""On a real host, an accident is not taken for the user's intent."""

import re

import pytest

from testbed.containers.lab import needs_lab
from tests.e2e.journal import journal_site, read_journal, write_journal
from tests.e2e.readme import PYTHON, containers, write_project

pytestmark = needs_lab

GIT = "git -c user.name=a -c user.email=a@b"


def messages(host, command, exit_code=0, **variables):
    done = host.attempt(command, variables)
    assert done.returncode == exit_code, done.stderr
    return done.stderr


@pytest.mark.stored_data
def test_failed_image_of_a_pulled_site_costs_neither_its_data_nor_the_good_release(lab, web):
    site = journal_site(web.home / "journal", "${IMAGE:-my-app}")
    del site["x-rosterd"]
    write_project(web, "journal", {"app": site}, volumes={"journal": {}})
    web.run(f"cd journal; git init; git add .; {GIT} commit -m first; rosterctl deploy")
    web.run("cd journal; IMAGE=other-app rosterctl deploy --watch 0")
    write_journal(web)
    good = ["2", "migrated-1", "migrated-2", "written-2"]

    refusal = messages(web, "cd journal; rosterctl deploy || rosterctl rollback", 2, IMAGE="broken-app")
    assert read_journal(lab, web) == good
    command = re.findall(r"`(rosterctl .*)`", refusal)[-1]
    web.run(f"cd journal; {command} --watch 0")
    assert read_journal(lab, web)[0] == "1"


@pytest.mark.release
def test_private_file_that_a_host_has_open_is_closed_by_the_printed_command(web):
    worker = {"image": "my-app", "user": "0", "command": [*PYTHON, "import time; time.sleep(600)"], "init": True}
    worker |= {"volumes": ["./token:/token"], "environment": ["ROUND"]}
    write_project(web, "open", {"worker": worker}, **{"x-rosterd": {"data": []}})
    web.run("cd open; echo secret >token; chmod 644 token; rosterctl deploy --watch 0; chmod 600 token")
    before = containers(web, "open")
    question = messages(web, "cd open; rosterctl deploy", 2, ROUND="2")
    assert ("[open-copy]" in question, "[private-file]" in question) == (True, False)
    assert containers(web, "open") == before
    web.run(re.findall(r"`(docker .*)`", question)[0])
    messages(web, "cd open; rosterctl deploy --watch 0 --accept variables", ROUND="2")
    assert web.run("stat -c '%u %a' /var/lib/rosterctl/projects/open/seeded/*/content").split() == ["0", "600"]
