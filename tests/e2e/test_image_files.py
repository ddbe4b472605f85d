"""The files of an image, as this machine's engine gives them. No host is needed."""

from uuid import uuid4

import pytest

from rosterd_ctl.project.checkout import OWN_ENGINE
from rosterd_ctl.remote.engine import connect
from rosterd_ctl.remote.image_files import MAX_BYTES, file_digests

pytestmark = pytest.mark.usefixtures("images")


def test_files_are_compared_by_content_and_a_large_folder_only_by_its_start():
    name = f"rosterd-test-{uuid4().hex[:8]}"
    script = f"""mkdir -p /srv/static/js && cd /srv/static && echo 1 >a.js && echo 1 >js/b.js && echo 2 >js/c.js
        truncate -s {2 * MAX_BYTES} large && touch z.js"""
    with connect(OWN_ENGINE) as engine:
        api = engine.api
        container = api.create_container("rosterd-base", [script], entrypoint=["sh", "-c"], user="0")["Id"]
        api.start(container)
        api.wait(container)
        api.commit(container, name, "1")
        api.remove_container(container)
        try:
            digests = file_digests(engine, f"{name}:1", "/srv/static")
            assert list(digests) == ["a.js", "js/b.js", "js/c.js"]
            assert digests["a.js"] == digests["js/b.js"] != digests["js/c.js"]
            assert file_digests(engine, f"{name}:1", "/missing") == {}
            assert api.containers(all=True, filters={"ancestor": f"{name}:1"}) == []
        finally:
            engine.untag(f"{name}:1")
