"""The commands that `rosterd-host` carries out, on one host. That host may be in no cluster yet."""

from collections.abc import Sequence
from typing import Final

from rosterd_ctl.cluster.script import run_script
from rosterd_ctl.commands.session import Session
from rosterd_ctl.console import print_message
from rosterd_ctl.errors import Refused
from rosterd_ctl.hints import rosterctl
from rosterd_ctl.remote.engine import connect

_TAKE_ADDRESS: Final = ("init", "join", "restore")
_PREFER_BALANCER: Final = ("backup", "token")
"""Among several hosts, these choose the balancer's."""


def run_on_host(session: Session, name: str, arguments: Sequence[str]) -> int:
    """Run a command of `rosterd-host`, and return its exit code."""
    urls = session.named_urls
    checkout = session.chosen.checkout
    words = [name, *arguments]
    if name in _TAKE_ADDRESS and "--address" not in arguments:
        address = checkout.targets().addresses.get(urls[0])
        if address:
            words += ["--address", address]
    if len(urls) == 1:
        with connect(urls[0]) as engine:
            exit_code = run_script(engine, words, checkout.folder)
    elif name in _PREFER_BALANCER:
        exit_code = run_script(session.balancer.engine, words, checkout.folder)
    else:
        raise Refused(f"`{name}` is for one host: name it, as in `rosterctl {name} --on {urls[-1]}`")
    if name == "restore" and not exit_code:
        print_message(f"done: the balancer is back; {rosterctl('deploy')} starts each project's containers")
    return exit_code
