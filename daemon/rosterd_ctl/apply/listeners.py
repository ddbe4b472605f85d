"""Says where a new version listens, if that is not where its requests go."""

from collections.abc import Sequence

from rosterd_ctl.project.model import Kind, Service
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.running import Container
from rosterd_ctl.remote.sockets import Listener, has_unix_listener, parse_listeners, read_tables_on
from rosterd_node.registrar.labels import PREFIX


def wrong_listener(service: Service, host: Host, container: Container) -> str:
    """Return where a site or its app listens, with the remedy; empty if that is right, or if it may be starting."""
    tables = read_tables_on(host, container.id) if container.status == "running" else ""
    listeners = parse_listeners(tables)
    if not listeners:
        return ""
    if service.kind is Kind.SITE:
        problem = _problem_of_site(service, listeners)
    elif all(listener.is_loopback for listener in listeners) and not has_unix_listener(tables):
        problem = "which only its own container can reach: let it listen on 0.0.0.0"
    else:
        problem = ""  # only the proxy's configuration says where an app has to listen
    return problem and f"{service.name} listens on {' and '.join(map(str, listeners))}, {problem}"


def _problem_of_site(site: Service, listeners: Sequence[Listener]) -> str:
    label = site.labels.get(f"{PREFIX}port", "").strip()
    ports = [int(label)] if label.isdecimal() else site.offered_ports
    if len(ports) != 1:
        return ""
    (port,) = ports
    reachable = [listener.port for listener in listeners if not listener.is_loopback]
    if port in reachable:
        return ""
    if not reachable or any(listener.port == port for listener in listeners):
        return f"and no balancer can reach a container's loopback address: let it listen on 0.0.0.0:{port}"
    return f"but its requests go to port {port}: let it listen there, or set the label {PREFIX}port={reachable[0]}"
