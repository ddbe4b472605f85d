"""The HAProxy of tests/simulation/lists replies to the commands for lists as the real one does."""

import asyncio
import re

import pytest

from testbed.haproxy_process import running_haproxy
from tests.simulation.lists.haproxy import Connection, Worker
from tests.simulation.lists.histories import DENY, PLANS, ROUTES, RULES

OF_AN_ACL = """\
get acl {0} x;get acl {0} 10.0.0.1;get acl {0} 10.0.0.9
add acl {0} 10.0.0.1;add acl {0} 10.0.0.3;add acl {0} <html>;show acl {0}
del acl {0} 10.0.0.2;del acl {0} 10.0.0.2;show acl {0};show map {0};show acl missing
prepare acl {0};add acl @1 {0} 10.0.0.4;add acl {0} 10.0.0.5;show acl {0};commit acl @1 {0};show acl {0}
commit acl @1 {0};commit acl @2 {0}"""
OF_A_MAP = """\
get map {0} a;get map {0} x;set map {0} a 2;set map {0} x 2;get map {0} a
add map {0} <<
c 3
b 4

get map {0} b;del map {0} c;del map {0} c;add map {0} d 5;show map {0}
prepare map {0}
add map @1 {0} <<
e 6

show map {0};commit map @1 {0};show map {0};show map missing"""


async def modelled(config, text):
    reader = asyncio.StreamReader()
    connection = Connection(Worker(config), asyncio.StreamReaderProtocol(reader))
    connection.write(f"{text}\n".encode())
    connection.write_eof()
    return (await reader.read()).decode()


def comparable(reply):
    """Leave out pointers, and the prompts, of which newer versions print fewer."""
    return [line for line in re.sub(r"(?m)^(?:[>+] )+|0x\w+", "", reply).split("\n") if line]


@pytest.mark.parametrize(
    ("name", "commands"), [(DENY, OF_AN_ACL), (ROUTES, OF_A_MAP), (PLANS, OF_A_MAP)], ids=["ip", "str", "end"]
)
def test_model_replies_as_haproxy(tmp_path, name, commands):
    for each, content in {DENY: "10.0.0.1\n10.0.0.2\n", ROUTES: "a 1\nb 1\n", PLANS: "a 1\nb 1\n"}.items():
        (tmp_path / each).write_text(content)
    text = f"prompt\nshow cli level\nset timeout cli 300s\n{commands.format(tmp_path / name)}\nshow acl;show map\nquit"
    with running_haproxy(tmp_path, *RULES.format(status=403, folder=tmp_path).splitlines()) as haproxy:
        replies = haproxy.ask(text), asyncio.run(modelled(haproxy.config, text))
    real, model = (comparable(each.partition("# id (file)")[0]) for each in replies)
    assert model == real
    real, model = (
        sorted(re.findall(r"\((/\S+)\) pattern loaded from .* (curr_ver=\d+ next_ver=\d+)", each)) for each in replies
    )
    assert model == real
