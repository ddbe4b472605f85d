"""Who owns new storage, and how stored files get into it. `test_deploy.py` has the usual case."""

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
        assert "[unwritable-path]" not in site.deploy()
    site.python("open('/uploads/a', 'w')")
    site.define(user="77", volumes=["files:/uploads"])
    assert "[unwritable-path]" in site.deploy()
    assert site.python("import os; print(os.stat('/uploads').st_uid)") == "1234\n"


def test_an_external_volume_keeps_its_owner(web: Host) -> None:
    site = Uploads(web, "external")
    web.docker("volume", "create", "files")
    site.define(volume={"external": True}, user="1234", volumes=["files:/uploads"])
    site.deploy()
    assert site.python("import os; print(os.stat('/uploads').st_uid)") == "0\n"


def test_undone_copy_stays_and_the_next_attempt_has_a_choice(web: Host) -> None:
    site = Uploads(web, "undone")
    site.define(user="1234")
    site.deploy()
    site.make_folder()
    site.store("a", "1")
    site.define(user="1234", volumes=["files:/uploads"], entrypoint=["false"])
    assert "undone_files" in site.deploy("--copy-data", exit_code=1).rpartition("now:")[2]
    site.store("b", "2")
    assert site.files() == ["a=1", "b=2"]

    site.define(user="1234", volumes=["files:/uploads"])
    assert "[blocked-copy]" in site.deploy("--copy-data", exit_code=2)
    assert "[replaced-files]" in site.deploy(exit_code=2)
    web.docker("volume", "rm", "undone_files")
    site.deploy("--copy-data")
    assert site.files() == ["a=1", "b=2"]


@pytest.mark.stored_data
def test_volume_is_not_filled_from_the_image_and_gets_no_mounted_secret(web: Host) -> None:
    site = Uploads(web, "filled")
    site.define(volumes=["./key:/app/key:ro"])
    site.run("printf hush >key")
    site.deploy()
    site.python("open('/app/app.db', 'w').write('rows')")
    site.define(volumes=["files:/app"])
    site.deploy("--copy-data")
    assert site.python("import os; print(open('/app/app.db').read(), os.path.exists('/app/key'))") == "rows False\n"


@pytest.mark.stored_data
def test_a_single_file_is_copied_without_a_journal_and_nothing_is_overwritten(web: Host) -> None:
    site, used = Uploads(web, "single"), web.home / "used"
    used.mkdir(0o750)
    (used / "a").write_text("theirs")
    site.define(user="1234")
    site.deploy()
    site.make_folder()
    site.store("a", "ours")
    site.define(user="1234", volumes=[f"{used}:/uploads"])
    assert "[blocked-copy]" in site.deploy("--copy-data", exit_code=2)

    site.store("a-wal", "rows")
    site.define(user="1234", volumes=[f"{web.home}/my db/r&d.db:/uploads/a"])
    assert "[covered-files]" in site.deploy("--copy-data --accept uncopied-files", exit_code=2)
    site.python("import os; os.remove('/uploads/a-wal')")
    site.deploy("--copy-data")
    site.store("a", "!")
    assert ((web.home / "my db/r&d.db").read_text(), (used / "a").read_text()) == ("ours!", "theirs")
    assert owner_and_mode(used) == (0, 0o750)


def test_mounts_that_need_no_copy_get_the_new_images_files_and_their_owner(web: Host) -> None:
    site = Uploads(web, "needless")
    site.define()
    site.deploy()
    site.define(user="1234", volumes=["files:/uploads"])
    assert "[unwritable-path]" not in site.deploy("--copy-data")
    site.store("a", "1")

    site.define(volume={"name": "needless_code"}, user="1234", volumes=["files:/app"])
    output = site.deploy("--copy-data")  # the app starts only if its code is in the volume
    assert ("[unwritable-path]" in output, "copying" in output) == (True, False)


def test_file_from_after_a_restart_is_a_question_also_if_the_output_is_in_a_file(web: Host) -> None:
    site = Uploads(web, "asked")
    for image in ("my-app", "other-app"):
        site.define(image=image)
        site.deploy()
    web.run("sleep 2; docker restart asked-app-2")  # an earlier start would count as that of the release
    site.python("open('/app/app.db', 'w').write('rows')")
    site.define()
    for command in ("deploy", "rollback", "restart"):
        (question,) = site.answer(f"rosterctl {command}", lambda: "n", exit_code=2)
        assert ": /app/app.db [lost-files]" in question
    assert len(site.answer("rosterctl deploy --watch 0 --accept variables >log 2>&1", lambda: "n", exit_code=2)) == 1
    assert ": /app/app.db [lost-files]" in site.run("cat log")
