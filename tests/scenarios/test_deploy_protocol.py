"""rosterctl's connection to a real `rosterd deploy-step`, with web nodes in the place of containers."""

from rosterd.releases.script import engines_in
from rosterd_ctl.remote.deploys import Deploys
from rosterd_ctl.remote.hosts import Host
from rosterd_node.shared.deploy_protocol import Cancel, Judging, Report, Request, Verb
from tests.support import deploying
from tests.support.deploying import MAX_STEPS, LocalEngine, ask

cluster = deploying.cluster


def test_deploy_outlasts_its_connection_and_a_cancellation_its_client(cluster):
    balancers, site = cluster(2, replicas=1)
    engine = LocalEngine(balancers[0].daemon)
    deploys = Deploys(Host("", engine, "web1", "", "", ""))
    request, state, messages = Request("shop/app", "ann", ("web1",), Judging()), "", []

    def report():
        return Report(number, state, request, engines_in(site.report()))

    def run_until(verb):
        nonlocal state
        for _ in range(MAX_STEPS):
            answer = deploys.request(report, messages.append, patience_s=30)
            state = answer.state
            if verb in (command.verb for command in answer.commands):
                return
        raise AssertionError(messages)

    def versions():
        return {ask(balancer, "GET /").version for balancer in balancers}

    with deploys.site() as number:
        run_until(Verb.START)
        site.start("2")
        engine.programs[0].close()
        run_until(Verb.SWITCHED)
        assert versions() == {"2"}
        deploys.send(Cancel(number, state))

    balancers[0].until(lambda: versions() == {"1"}, "the switch back")
    assert len(engine.programs) == 2
