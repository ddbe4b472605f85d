"""Who owns new storage, and how stored files get into it. `test_deploy.py` has the usual case."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.containers.hosts import Host
from testbed.containers.lab import needs_lab
from tests.e2e.uploads import Uploads

pytestmark = [needs_lab, pytest.mark.release, pytest.mark.stored_data]


def owner_and_mode(path: Path) -> tuple[int, int]:
    return path.stat().st_uid, path.stat().st_mode & 0o777


def test_new_storage_belongs_to_its_writer_and_other_storage_stays(web: Host) -> None:
    site, new, old, shared = Uploads(web, "owners"), web.home / "srv/new", web.home / "old", web.home / "shared"
    old.mkdir(0o755)
    common = ["files:/uploads", f"{shared}:/shared"]
    worker = {"image": "my-app", "user": "99:99", "volumes": common}
    volumes = [*common, "/anonymous", f"{new}:/new", f"{old}:/old", "./data:/data"]
    site.define({"worker": worker}, user="1234", read_only=True, volumes=volumes)
    plan = site.deploy("--dry-run")
    assert [f"cannot write {path} " in plan for path in (new, old, shared)] == [False, True, True]
    assert not new.parent.exists()

    site.deploy()
    site.python("for folder in ('uploads', 'anonymous', 'new', 'shared', 'data'): open(f'/{folder}/a', 'w')")
    site.python("open('/uploads/b', 'w')", service="worker")
    assert list(map(owner_and_mode, (new, shared))) == [(1234, 0o755)] * 2
    assert list(map(owner_and_mode, (new.parent, old))) == [(0, 0o755)] * 2


def test_a_volume_of_another_user_is_handed_over_only_while_it_is_empty(web: Host) -> None:
    site = Uploads(web, "other-user")
    for user in "99", "1234":
        site.define(user=user, volumes=["files:/uploads"])
        site.deploy()
    site.python("open('/uploads/a', 'w')")
    site.define(user="77", volumes=["files:/uploads"])
    site.deploy()
    assert site.python("import os; print(os.stat('/uploads').st_uid)") == "1234\n"


def test_an_external_volume_keeps_its_owner(web: Host) -> None:
    site = Uploads(web, "external")
    web.docker("volume", "create", "files")
    site.define(volume={"external": True}, user="1234", volumes=["files:/uploads"])
    site.deploy()
    assert site.python("import os; print(os.stat('/uploads').st_uid)") == "0\n"


def test_files_of_all_replicas_are_carried_into_a_folder(web: Host) -> None:
    site = Uploads(web, "replicas")
    site.define(user="1234", scale=2)
    site.deploy()
    for replica, name in enumerate("ab"):
        site.make_folder(replica)
        site.store(name, name, replica)
        site.store("same", name, replica)
    site.define(user="1234", volumes=["./my uploads:/uploads"])
    refusal = site.deploy("--skip-init --wait 90", exit_code=2)
    assert "deploy --yes --skip-init --wait=90 --watch=0" in refusal
    site.follow(refusal)
    site.follow(refusal, exit_code=1)
    site.store("c", "c")
    assert sorted(file.partition("=")[2] for file in site.files()) == list("aabbc")


def test_a_single_file_is_carried_over_and_nothing_is_overwritten(web: Host) -> None:
    site, used = Uploads(web, "single"), web.home / "used"
    used.mkdir(0o750)
    (used / "a").write_text("theirs")
    site.define()
    site.deploy()
    site.make_folder()
    site.store("a", "ours")
    site.store("b", "ours")
    site.python("open('/app/app.db', 'w').write('rows')")
    site.define(volumes=[f"{used}:/uploads", f"{web.home}/db/r&d.db:/app/app.db"])
    site.follow(site.deploy(exit_code=2))
    assert site.files() == ["a=theirs", "b=ours"]
    assert site.python("print(open('/app/app.db').read())") == "rows\n"
    assert owner_and_mode(used) == (0, 0o750)
