"""When a section with `stick` and backups has been quiet for long enough."""

from rosterd.errors import ProxyUnreachable
from rosterd.model import Desired
from rosterd.proxy.config_text.parser import read_contents
from rosterd.reconcile.observe.sticky_use import QUIET_S, StickyUse

BACKUP = "server a 192.0.2.1:80 backup\n"
TEXT = f"backend db\nstick on dst\n{BACKUP}backend web\n{BACKUP}"
DESIRED = Desired("", (), TEXT, read_contents(TEXT, {"db": {"a"}, "web": {"a"}}))


class Worker:
    def __init__(self, sessions=0, last_s=-1):
        self.rows = f"db,BACKEND,{sessions},{last_s},\nweb,BACKEND,1,0,\n"

    async def ask(self, _command):
        return f"# pxname,svname,scur,lastsess,\n{self.rows}\n"


class Silent:
    async def ask(self, _command):
        raise ProxyUnreachable("no response")


async def test_section_is_in_use_for_a_minute_after_its_last_session_began():
    found = [await StickyUse().in_use(Worker(last_s=last_s), DESIRED, 0.0) for last_s in (-1, 0, 59, 60)]
    assert found == [set(), {"db"}, {"db"}, set()]


async def test_minute_begins_at_the_end_of_a_long_session_and_outlasts_a_reload():
    use = StickyUse()
    assert await use.in_use(Worker(sessions=1, last_s=3600), DESIRED, 0.0) == {"db"}
    assert await use.in_use(Worker(last_s=3601), DESIRED, 1.0) == {"db"}
    assert await use.in_use(Worker(), DESIRED, QUIET_S - 1) == {"db"}
    assert await use.in_use(Worker(), DESIRED, QUIET_S) == set()


async def test_section_counts_as_in_use_while_haproxy_is_silent():
    assert await StickyUse().in_use(Silent(), DESIRED, 0.0) == {"db"}
