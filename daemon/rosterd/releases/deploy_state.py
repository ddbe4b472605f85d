"""The state of a deploy as its client keeps it: the first one, and the token for any. Pure.

A balancer may be upgraded or downgraded between two steps, so other releases read these tokens too.
"""

import json
import math
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from dataclasses import replace
from typing import Final

from pydantic import TypeAdapter

from rosterd.releases.deploy import Decision, Deploy, Options, Terms, begin
from rosterd.releases.deploy_query import MAX_NAME, MAX_OWNER
from rosterd.releases.switch import MAX_CLOSED, Switch, mark_of
from rosterd_node.shared.deploy_protocol import Answer, Request

OF_SERVICE: Final = Terms()
OF_PROJECT: Final = Terms(needs_old=False, awaits_approval=True, hosts_are_named="in x-rosterd.hosts")

_STATE: Final = TypeAdapter(Deploy)


def first_state(request: Request, terms: Terms, switch_id: str, holder: str, now: float) -> Deploy:
    judging = request.judging
    switch = Switch(
        id=switch_id,
        name=_word(request.name, MAX_NAME),
        holder=holder,
        owner=_word(request.owner, MAX_OWNER),
        falls_back=not judging.no_fallback,
        is_watched=judging.watch_s != 0,
        is_rollback=judging.is_rollback,
        watch_s=math.ceil(judging.watch_s or 0),
        closes=frozenset(map(mark_of, judging.closed[:MAX_CLOSED])),
        is_in_place=request.is_in_place,
    )
    options = Options(
        switch,
        wait_s=judging.wait_s,
        watch_s=judging.watch_s,
        paths=judging.paths,
        skipped=judging.skipped,
        hosts=request.hosts,
        is_rollback=judging.is_rollback,
        terms=terms,
        stops_first=request.stops_first or request.is_in_place,
        only_recovers=request.only_recovers and not request.is_in_place,
        closes=judging.closed,
        start_s=request.start_s,
        admits=request.admits,
        grace_period_s=request.grace_period_s,
    )
    return begin(options, now)


def answer_for(site: int, decision: Decision) -> Answer:
    """Return a decision as a message to the client. `site` is the deploy's number on the connection."""
    deploy = decision.deploy
    return Answer(
        site=site,
        state=token_of(deploy),
        commands=decision.commands,
        exit_code=decision.exit_code,
        aftermath=deploy.aftermath,
        may_probe=decision.may_probe,
    )


def token_of(deploy: Deploy) -> str:
    fields = _STATE.dump_python(deploy, mode="json", exclude={"options": {"terms"}})
    fields["options"]["is_of_project"] = deploy.options.terms == OF_PROJECT
    return urlsafe_b64encode(json.dumps(fields, separators=(",", ":")).encode()).decode()


def state_in(token: str) -> Deploy:
    """Raises ValueError."""
    text = urlsafe_b64decode(token)
    deploy = _STATE.validate_json(text)
    terms = OF_PROJECT if json.loads(text)["options"].get("is_of_project") else OF_SERVICE
    return replace(deploy, options=replace(deploy.options, terms=terms))


def _word(text: str, max_length: int) -> str:
    return re.sub(r"[^\w./@:-]", "_", text, flags=re.ASCII)[-max_length:]
