"""The words in which `rosterd-deploy` speaks to `rosterd deploy-step`. Pure.

A report is one word for each container, so that it survives `ssh` and any other command in the variable ROSTERD:

    HOST,ID,NAME,HOSTNAME,RUNNING,RESTARTS,HEALTH,ADDRESS+ADDRESS+,TRY,FALLBACK

HOST numbers the engines from 0. The last two are the labels `rosterd.try` and `rosterd.fallback`, percent-encoded. A
host whose engine does not respond has the word `HOST,lost`.

The answer is lines: `state TOKEN`, the commands, and at last `exit CODE`.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from urllib.parse import unquote, unquote_plus

from rosterd.releases.containers import refs_of
from rosterd.releases.deploy import Decision, Deploy, Ending, Summary
from rosterd.releases.deploy_state import OF_PROJECT, token_of
from rosterd_node.shared.deploy_protocol import ID_LENGTH, Container, Engines, Judging, Request, Verb


def request_in(  # noqa: PLR0913  the options of the command
    *,
    name: str,
    owner: str,
    hosts: Sequence[str],
    paths: Sequence[str],
    closes: Sequence[str],
    wait_s: float,
    watch_s: float | None,
    skipped: Sequence[str],
    no_fallback: bool,
    is_rollback: bool,
) -> Request:
    judging = Judging(wait_s, watch_s, _decoded(paths), _decoded(closes), tuple(skipped), no_fallback, is_rollback)
    return Request(unquote(name), unquote(owner), _decoded(hosts) or ("",), judging)


def _decoded(words: Sequence[str]) -> tuple[str, ...]:
    return tuple(map(unquote, words))


def engines_in(
    words: Iterable[str], *, has_failed: bool = False, is_interrupted: bool = False, is_approved: bool = False
) -> Engines:
    """Raises ValueError. Fields that a later script appends are ignored."""
    containers = []
    lost = set()
    # Docker's client 29 prints these two words as the address of a stopped container.
    for word in " ".join(words).replace("invalid IP", "").split():
        match word.split(","):
            case [host, "lost"]:
                lost.add(int(host))
            case [host, full_id, name, hostname, running, restarts, health, addresses, try_label, fallback_label, *_]:
                container = Container(
                    host=int(host),
                    id=full_id[:ID_LENGTH],
                    name=name.removeprefix("/"),
                    hostname=hostname,
                    is_running=running == "true",
                    restarts=int(restarts),
                    health=health,
                    addresses=tuple(filter(None, addresses.split("+"))),
                    try_label=unquote_plus(try_label).strip(),
                    fallback_label=unquote_plus(fallback_label).strip(),
                )
                containers.append(container)
            case _:
                raise ValueError(f"{word!r:.100} describes no container")
    return Engines(tuple(containers), frozenset(lost), has_failed, is_interrupted, is_approved)


def lines_of(decision: Decision, engines: Engines) -> Iterator[str]:
    yield f"state {token_of(decision.deploy)}"
    yield from commands_of(decision, engines)
    if decision.exit_code is not None:
        yield f"exit {decision.exit_code}"


def commands_of(decision: Decision, engines: Engines) -> Iterator[str]:
    """`start` has a word HOST:RUNNING:NEW for each host, and the others HOST:ID for each container."""
    for command in decision.commands:
        words = refs_of(command.containers)
        if command.verb is Verb.START:
            replicas = Counter(container.host for container in engines.running)
            hosts = range(len(decision.deploy.options.hosts))
            words = tuple(f"{host}:{replicas[host]}:{max(1, replicas[host])}" for host in hosts)
        yield " ".join((command.verb, *words))


def messages_of(decision: Decision) -> Iterator[str]:
    yield from decision.messages
    if decision.summary:
        yield from _last_words(decision.deploy, decision.summary)


def _last_words(deploy: Deploy, summary: Summary) -> Iterator[str]:
    remind = "before the next `docker compose up`, which would start"
    is_script = deploy.options.terms != OF_PROJECT
    match summary.ending:
        case Ending.NOT_STARTED:
            yield "failed: no container was started, and the old ones go on"
        case Ending.NO_WAY_BACK:
            yield "failed, but the new containers stay, since NO OLD CONTAINER IS SERVED"
        case Ending.KEPT if is_script:
            if deploy.options.is_rollback:
                yield f"undo your last change to the service {remind} the other version again"
            yield f"done: {summary.serving}"
        case Ending.DROPPED if is_script or deploy.old:
            removal = "the new containers are removed" if summary.are_all_removed else "some new containers are left"
            if summary.serving:
                yield f"failed: {removal}, and the old ones go on: {summary.serving}"
            else:
                yield f"failed: {removal}, and NO OLD CONTAINER IS SERVED: see `rosterd status`"
            if is_script and not deploy.options.is_rollback:
                yield f"undo your change to the service {remind} the failed version"
