import pytest

from rosterd_ctl.pasted import docker_on


@pytest.mark.parametrize(
    ("url", "command"),
    [("", "docker ps"), ("live", "docker --context live ps"), ("ssh://[::1]:2", "docker -H 'ssh://[::1]:2' ps")],
)
def test_each_kind_of_host_has_its_option(url, command):
    assert docker_on(url, "ps") == f"`{command}`"
