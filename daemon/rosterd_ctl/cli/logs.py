"""`rosterctl logs`."""

# ruff: noqa: PLC0415  late imports: see the package's docstring

import contextlib
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

import click

from rosterd_ctl.cli.declaration import command, current_session
from rosterd_ctl.commands import needs
from rosterd_ctl.commands.logs.times import parse_timestamp

DEFAULT_TAIL: Final = 100


def _stamp(text: str) -> str:
    return parse_timestamp(text, datetime.now(UTC))


def _tail(text: str | None, *, looks_back: bool) -> int | None:
    if text is None:
        return None if looks_back else DEFAULT_TAIL
    if text == "all":
        return None
    if not text.isdecimal():
        raise click.BadParameter(f"{text!r} is no number of lines: write 0 or more, or all", param_hint="'--tail'")
    return int(text)


@command(needs.LOGS, file_flags=["--file"])
@click.argument("services", metavar="[SERVICE]...", nargs=-1)
@click.option("-f", "--follow", is_flag=True, help="Go on printing new lines, also of new containers")
@click.option("-n", "--tail", metavar="LINES", help="Last lines of each container: a number, or all")
@click.option("-t", "--timestamps", is_flag=True, help="Print each line's time, in UTC")
@click.option("--since", type=_stamp, metavar="TIME", help="Begin at an age or a time: 24h, 2026-01-02T13:23")
@click.option("--until", type=_stamp, metavar="TIME", help="End at an age or a time")
@click.option("--release", type=click.IntRange(1), metavar="N", help="Only the containers that ran this release")
def logs(  # noqa: PLR0913  one for each option
    *,
    services: Sequence[str],
    follow: bool,
    tail: str | None,
    timestamps: bool,
    since: str | None,
    until: str | None,
    release: int | None,
) -> None:
    """Print the logs from all hosts.

    These are the last 100 lines of each container. With --since, --until or --release they are all lines, also those
    that were kept of removed containers.

    SERVICE may also be rosterd-balancer, rosterd-registrar or rosterd-agent.
    """
    from rosterd_ctl.commands.logs.choice import OWN_CONTAINERS, Choice

    if since and until and since > until:
        raise click.UsageError("--since is later than --until: exchange them")
    if release and (own := set(services).intersection(OWN_CONTAINERS)):
        raise click.UsageError(f"{min(own)} is part of no release: use --since instead of --release")
    choice = Choice(services, since=since or "", until=until or "", release=release)
    choice = replace(choice, tail=_tail(tail, looks_back=choice.looks_back))
    with contextlib.suppress(KeyboardInterrupt), current_session() as session:
        from rosterd_ctl.commands.logs.show import show_logs

        show_logs(session, choice, follow=follow, timestamps=timestamps)
