"""`rosterd run`, and the commands that make this machine a balancer or let another one take its place."""

from __future__ import annotations

from contextlib import closing
from typing import Annotated

import typer

from rosterd.cli.options import SettingsFile


def run(settings: SettingsFile = None) -> int:
    """Run the daemon in the foreground."""
    from rosterd.config.render_child import RenderChild

    with closing(RenderChild()) as child:  # it starts while the other modules are loaded
        from rosterd import daemon

        daemon.run(settings, child)
    return 0


def init(  # noqa: PLR0913  typer makes an option of each parameter
    settings: SettingsFile = None,
    join: Annotated[
        str | None,
        typer.Option(
            "--join",
            metavar="TOKEN",
            help="Join the cluster of this token; - reads the token from standard input, @FILE from a file",
        ),
    ] = None,
    name: Annotated[str | None, typer.Option(metavar="NAME", help="The node's name [default: the host name]")] = None,
    *,
    address: Annotated[
        str | None,
        typer.Option(
            metavar="ADDRESS",
            help="This machine's address in the cluster, or its interface [default: the first private address]",
        ),
    ] = None,
    http_port: Annotated[int | None, typer.Option(metavar="PORT", help="Port for clients [default: 80]")] = None,
    role: Annotated[str | None, typer.Option(metavar="ROLE", help="Role of the web nodes [default: backend]")] = None,
    node_port: Annotated[
        int | None, typer.Option(metavar="PORT", help="Port of the web servers [default: 3000]")
    ] = None,
    vip: Annotated[
        str | None,
        typer.Option(
            "--vip", metavar="ADDRESS/PREFIX", help="Shared address, which keepalived moves between the balancers"
        ),
    ] = None,
    vip_interface: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Interface for that address [default: the one in its network]"),
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print the files that would be written")] = False,
) -> int:
    """Make this machine a balancer of a new cluster, or of the one that `--join` names; needs systemd.

    In a terminal, the first run asks for each value that no option gives.
    """
    from rosterd.cli import balancer
    from rosterd.cli.first_settings import Choices
    from rosterd.cli.shared_address import shared_address

    if vip is None and vip_interface is not None:
        raise typer.BadParameter("--vip-interface needs --vip")
    choices = Choices(address, http_port, role, node_port)
    shared = None if vip is None else shared_address(vip, vip_interface)
    return (balancer.show if dry_run else balancer.init)(settings, choices, name, join, shared)


def handover(
    *,
    end: Annotated[bool, typer.Option("--end", help="Let this machine take the address again")] = False,
    settings: SettingsFile = None,
) -> int:
    """Have another balancer take the address of `rosterd init --vip`, for example before this machine is restarted."""
    from rosterd.cli import shared_address as address_handover

    return address_handover.end_handover() if end else address_handover.hand_over(settings)
