"""`check.https`, for an application that redirects plain requests to HTTPS, whether it is ill or not."""

from tests.support import deploying
from tests.support.deploying import SHOP, Run, failed, serving, visitors

cluster = deploying.cluster

FORCES_HTTPS = {"plain CHECK .*": "https://shop/up"}
ILL = FORCES_HTTPS | {".*": 503}
NEEDS_HEADER = {"plain CHECK .*": 500}
REFUSES_HEADER = {"plain CHECK .*": 200, "CHECK .*": 500}
LABEL = "rosterd.check.https=true"


def test_setting_takes_an_ill_server_out(cluster):
    service = {"name": "shop", "match": {"role": "shop"}, "check": {"path": "/up", "https": True}}
    [balancer], site = cluster(settings={"services": [service]}, tags={"role": "shop"}, statuses=FORCES_HTTPS)
    next(iter(site.containers.values())).server.play("1", ILL)
    balancer.until(lambda: serving(balancer) == 1, "the ill server to go down")


def test_each_version_of_a_deploy_has_its_own_value(cluster):
    [balancer], site = cluster(tags=SHOP | {"check": "/up"}, statuses=REFUSES_HEADER, replicas=1)
    with visitors([balancer], ["GET /"]) as answers:
        run = Run(site, "2", NEEDS_HEADER, tags={"check.https": "true"})
        assert run.finish() == 0, run.messages
        balancer.until(lambda: ",/https)" in balancer.haproxy.config.read_text(), "the check of the service")
        balancer.wait_converged()
        run = Run(site, "3", REFUSES_HEADER)
        assert run.finish() == 0, run.messages
    assert not failed(answers)


def test_deploy_names_the_label_only_for_a_redirect_that_it_would_end(cluster):
    _, site = cluster(tags=SHOP | {"check": "/up"}, replicas=1)
    for statuses, exit_code, names_label in ((ILL, 1, True), (FORCES_HTTPS, 0, True), ({"CHECK .*": "/in"}, 0, False)):
        run = Run(site, "2", statuses, ["--watch=1"])
        assert (run.finish(), LABEL in run.messages) == (exit_code, names_label), run.messages
