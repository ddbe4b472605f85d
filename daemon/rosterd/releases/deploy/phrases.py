"""Parts of messages that several phases share."""

from collections.abc import Sequence
from typing import Final

from rosterd.releases import deploy_words
from rosterd.releases.deploy.state import Deploy, Facts
from rosterd_node.shared.deploy_protocol import Container, Engines

NONE_PASSES: Final = "no new container passes its health check any more"


def names_of(deploy: Deploy, containers: Sequence[Container]) -> str:
    return ", ".join(sorted(f"{each.name}{on_host(deploy, each.host)}" for each in containers))


def on_host(deploy: Deploy, host: int) -> str:
    name = deploy.options.hosts[host]
    return f" on {name}" if name else ""


def lost_host(deploy: Deploy, engines: Engines) -> str:
    return f"Docker does not respond{on_host(deploy, min(engines.lost_hosts))}"


def response_counts(deploy: Deploy, facts: Facts) -> tuple[str, ...]:
    """With a pause they are told at the end, since an undo adds to them."""
    if deploy.pause:
        return ()
    counts = deploy_words.visitors_got(facts.verdict)
    return (f"{counts}; those during the replacement are not counted" if deploy.is_in_place else counts,)
