"""A site whose workers are replaced, on real balancers. Its server plays the front together with the app behind it."""

from rosterd.releases.script import engines_in
from rosterd_ctl.remote.deploys import Deploys
from rosterd_ctl.remote.hosts import Host
from rosterd_node.shared.deploy_protocol import Judging, Report, Request, Verb
from tests.support import deploying
from tests.support.deploying import MAX_STEPS, LocalEngine, ask, visitors

cluster = deploying.cluster

GAP = {"(GET|POST) .*": 502}


def replace_worker(balancers, site, new, old=None):
    """Return the last answer and all messages. Each version follows a gap, in which visitors get errors."""
    (front,) = site.containers.values()
    deploys = Deploys(Host("", LocalEngine(site.balancer.daemon), "web1", "", "", ""))
    request = Request("shop/front:workers", "ann", ("web1",), Judging(600, watch_s=4), is_in_place=True)
    versions, state, messages, is_approved = {Verb.START: new, Verb.RESTORE: old or {}}, "", [], False

    def report():
        return Report(number, state, request, engines_in(site.report(), is_approved=is_approved))

    with deploys.site() as number:
        for _ in range(MAX_STEPS):
            answer = deploys.request(report, messages.append, patience_s=30)
            state = answer.state
            if answer.exit_code is not None:
                return answer, "\n".join(messages)
            for command in answer.commands:
                is_approved |= command.verb is Verb.PASSED
                if command.verb in versions:
                    front.server.play("none", GAP)
                    assert {ask(balancer, "GET /cart").status for balancer in balancers * 4} == {502}
                    front.server.play("next", versions[command.verb])
    raise AssertionError(messages)


def test_only_what_a_new_worker_breaks_counts(cluster):
    balancers, site = cluster(number=2, replicas=1)
    for balancer in balancers * 3:
        assert ask(balancer, "GET /cart").status == 200

    for _ in range(2):  # the errors of the first attempt are not the old version's
        # Spread over both balancers, the errors could add up to a verdict that needs no history of the route.
        with visitors(balancers[1:], ["GET /", "GET /", "GET /cart"], rate=10):
            answer, messages = replace_worker(balancers, site, {"GET /cart": 500})
        assert (answer.exit_code, answer.aftermath.old_failure) == (1, ""), messages
        assert "GET /cart got 500" in answer.aftermath.new_failure

    with visitors(balancers, ["GET /", "GET /", "GET /cart"], rate=10):
        answer, messages = replace_worker(balancers, site, {})
    assert answer.exit_code == 0, messages
    assert "0 failed" in messages

    answer, messages = replace_worker(balancers, site, {"GET /": 500}, old={"GET /": 500})
    assert (answer.exit_code, answer.aftermath.new_serves) == (1, True), messages
    assert "gives 500, and gave 200" in answer.aftermath.old_failure
