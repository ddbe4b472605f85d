"""The sample servers with which HAProxy validates a template, and with which `rosterd check` reviews it. Pure."""

from rosterd.config.revision import ConfigRevision
from rosterd.config.templates.template_variables import SAMPLES
from rosterd.model import Backend, Server
from rosterd.policy.ids import with_ids


def sample_backends(revision: ConfigRevision, servers: tuple[Server, ...] = SAMPLES) -> tuple[Backend, ...]:
    """Return each service with these servers. Like a member, a sample avoids the ids of the template's servers."""
    by_name = {server.name: server for server in servers}
    backends = []
    for service in revision.services:
        reserved = set(filter(None, revision.template_servers[service.name].values()))
        backends.append(Backend(service.name, with_ids(servers, by_name, reserved)))
    return tuple(backends)
