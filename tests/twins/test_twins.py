"""A member beside a fixed line with the same options, on the HAProxy in PATH.

The twins are compared by what their servers and clients receive, and by HAProxy's statistics. An option that shows in
none of these, such as an interval, is only proven to be accepted and to do no harm.
"""

import asyncio
import re
import resource
import subprocess
from collections import Counter
from contextlib import ExitStack

import pytest

from rosterd.proxy.config_text.add_server import addition
from rosterd.proxy.config_text.parser import read_contents
from rosterd.proxy.runtime_api.master import DEFAULTS_SINCE, is_refused_by_add_server
from rosterd_node.shared.server_keywords import WITH_VALUE
from testbed.balancer import Balancer
from testbed.haproxy_process import BINARY, running_haproxy, version_under_test
from testbed.serf_agent import SerfAgent
from tests.twins.table import KEYWORDS, Verdict, cases_for
from tests.twins.twins import Phase, Twins, differences

JOINED = Phase("after the join", "UP")
FAILED = Phase("after a failure", "DOWN", gets_checks=False)
RECOVERED = Phase("after the recovery", "UP")
DRAINED = Phase("in a drain", "UP")
READY = Phase("after the drain", "UP")
RELOADED = Phase("after a reload", "UP", is_from_file=True)


@pytest.fixture(scope="module")
def version():
    return version_under_test()


@pytest.fixture(scope="module")
def syntax():
    """The server keywords, each with what HAProxy says of its values."""
    listed = subprocess.run(
        [BINARY, "-dKcfg", "-q", "-c", "-f", "/dev/null"], capture_output=True, text=True, check=False
    )
    found = dict(re.findall(r"(?m)^\tserver <name> <addr> (\S+) ?(.*)", listed.stdout))
    assert len(found) >= 100
    return found


@pytest.fixture(scope="module")
def keywords(syntax):
    return set(syntax)


@pytest.fixture
def twins(keywords, version, tmp_path):
    return Twins(cases_for(keywords), version, tmp_path)


@pytest.fixture
def balancer(twins, tmp_path):
    with Balancer(tmp_path, twins.settings) as made:
        made.edit_template(twins.template)
        yield made


@pytest.fixture
def agents(twins, balancer, tmp_path):
    """The agents of the members, which have not started yet."""
    with ExitStack() as stack:
        made = {}
        for name, place in twins.places.items():
            made[name] = SerfAgent(place.address, tmp_path / name, name, {"role": name}, (balancer.agent.gossip,))
            stack.callback(made[name].close)
        yield made


@pytest.fixture
async def _servers(twins):
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    twins.start_servers()
    yield
    await twins.stop_servers()


def test_table_has_each_keyword(keywords, version, capsys):
    assert sorted(keywords - KEYWORDS.keys()) == []
    counts = Counter(KEYWORDS[keyword].verdict(version) for keyword in keywords)
    with capsys.disabled():
        print(f"\n{len(keywords)} keywords:", ", ".join(f"{counts[each]} {each.value}" for each in Verdict))  # noqa: T201


def test_rosterd_knows_which_keywords_have_a_value(syntax):
    has_value = {keyword for keyword, values in syntax.items() if values} | {"usesrc"}  # a part of `source`
    assert WITH_VALUE.intersection(syntax) == has_value


def test_rosterd_knows_each_keyword_that_haproxy_refuses_at_run_time(keywords, version, tmp_path):
    """This covers the keywords that have no twins too. No server is added, since each command ends in nonsense."""
    with running_haproxy(tmp_path) as haproxy:
        replies = {word: haproxy.ask(f"add server nodes/one 127.0.0.1:1 {word} 1 nonsense") for word in keywords}
    refused = {word for word, reply in replies.items() if "not accepted for dynamic server" in reply}
    never_sent = {"enabled", "init-addr", *DEFAULTS_SINCE, *(word for word in keywords if word.startswith("resolve"))}
    assert refused - never_sent == {word for word in keywords if is_refused_by_add_server(word, version)}


def test_table_says_which_cases_need_further_words(twins, version):
    def has_words(twin):
        config = read_contents(twin.text("server web 127.0.0.1:1"), {twin.backend: {"web"}})
        sent = addition(config, twin.backend, "web", "{}.{}".format(*version)).options
        return without_pool(sent) != without_pool(config.options[twin.backend, "web"])

    def without_pool(options):
        return re.sub(r" ?pool-(max-conn|purge-delay) \S+", "", " ".join(options))

    assert [pair.name for pair in twins.early if has_words(pair.member) != pair.case.has_words] == []


def test_check_predicts_each_reload(twins, balancer):
    done = balancer.daemon.command("check")
    printed = done.stdout + done.stderr
    assert done.returncode == 0, printed
    named = " ".join(re.findall(r"each join of (.*?) reloads HAProxy", printed))
    assert "more" not in named
    predicted = [pair.name for pair in twins.all if pair.member.backend in named]
    assert predicted == [pair.name for pair in twins.late], printed
    assert re.findall(r"a leave of (.*?) can reload HAProxy", printed) == twins.undeletable
    without_reuse = [pair.member.backend for pair in twins.all if pair.verdict is Verdict.NO_REUSE]
    assert "".join(re.findall(r"to a member that joins (.*?):", printed)) == ", ".join(without_reuse)


@pytest.mark.usefixtures("_servers")
async def test_member_behaves_as_a_line(twins, balancer, agents):
    """The servers run in this event loop, so whatever blocks goes to a thread."""
    haproxy, found = balancer.haproxy, {}

    async def compare(phase, pairs):
        """A pair that has differed is left out, so that its difference is awaited and reported only once."""
        found.update(await differences(haproxy, [pair for pair in pairs if pair.name not in found], phase))

    def backends_with(name):
        return {backend for backend, servers in balancer.running().backends.items() if name in servers}

    def join(name, pairs):
        agents[name].start()
        balancer.until(agents[name].has_joined, "the join")
        services = {pair.member.backend for pair in pairs}
        balancer.until(lambda: services <= backends_with(name), "the member's servers")

    def set_state(state, *commands):
        """Set the member's tag, and do to each line what an operator would do."""
        agents["early"].set_tags(state=state)
        for pair in twins.early:
            haproxy.ask(";".join(commands).format("/".join(pair.fixed.key)))

    def leave():
        for agent in agents.values():
            agent.leave()
            balancer.agent.command("force-leave", agent.name)
        services = {pair.member.backend for pair in twins.all}
        balancer.until(
            lambda: services.isdisjoint(backends_with("early") | backends_with("late")), "the servers to be removed"
        )

    await asyncio.to_thread(balancer.start)
    worker = balancer.known_worker
    await asyncio.to_thread(join, "early", twins.early)
    assert not balancer.daemon.events("runtime.command_rejected"), balancer.daemon.tail()
    await compare(JOINED, twins.early)
    await twins.stop_servers()
    await compare(FAILED, twins.early)
    twins.start_servers()
    await compare(RECOVERED, twins.early)
    await asyncio.to_thread(set_state, "drain", "disable agent {0}", "set weight {0} 0")
    await compare(DRAINED, twins.early)
    await asyncio.to_thread(set_state, "ready", "set weight {0} 100", "enable agent {0}")
    await compare(READY, twins.early)
    await asyncio.to_thread(balancer.restart_daemon)
    await asyncio.to_thread(balancer.wait_ready)
    assert haproxy.workers() == {worker}, str(balancer.daemon.events("proxy.reloaded"))

    await asyncio.to_thread(join, "late", twins.late)
    await asyncio.to_thread(balancer.wait_other_worker, worker)
    await compare(RELOADED, twins.all)
    assert not found, "\n".join(line for lines in found.values() for line in lines)
    assert set(re.findall(r"(\w+)' : New server registered", haproxy.log)) == {"early"}
    await asyncio.to_thread(leave)
    await asyncio.to_thread(balancer.wait_converged)
    # The log omits all but 40 events of a member in a minute, and this one has a hundred servers. A reload is logged.
    reasons = (reason for each in balancer.daemon.events("proxy.reloaded") for reason in each["reasons"])
    refused = {reason.partition("/")[0] for reason in reasons if "HAProxy refused" in reason}
    assert refused.difference(twins.undeletable) == set()
