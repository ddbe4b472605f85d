"""Gives the services and blocks of the settings the rule sets that they name, and checks their auth servers. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated

from pydantic import AfterValidator, ValidationInfo

from rosterd.services.declared.blocks import ANY_HOST, Block, DeclaredService
from rosterd.services.routes import Route
from rosterd.services.rule_sets import Rulebook, RuleProblem, RuleSet
from rosterd.services.spec import ServiceSettings
from rosterd_node.shared.tags import plain_name

RuleSets = Mapping[Annotated[str, AfterValidator(plain_name)], RuleSet]


def with_named_rules[Service: ServiceSettings](service: Service, info: ValidationInfo) -> Service:
    if "rules" not in info.data:  # a set has a mistake of its own
        return service
    found = Rulebook(info.data["rules"]).apply(service, service.rules)
    if isinstance(found, RuleProblem):
        raise ValueError(found.text)  # noqa: TRY004  pydantic reports only this class
    return found


def blocks_with_named_rules(blocks: tuple[Block, ...], info: ValidationInfo) -> tuple[Block, ...]:
    found = []
    for block in blocks:
        try:
            found.append(with_named_rules(block, info))
        except ValueError as error:
            raise ValueError(f"the block for {block.hosts[0]}: {error}") from None
    return tuple(found)


def samples_of_sets(sets: Mapping[str, RuleSet]) -> Iterator[DeclaredService]:
    """Yield a service with each set, so that a template is tried with all that members can select."""
    block = Block(hosts=(ANY_HOST,))
    for number, (name, rule_set) in enumerate(sets.items()):
        sample = block.service(0, "sample", (Route(f"set-{number}.sample.invalid", ""),), {})
        role = f"declared:rules.{name}"
        yield sample.with_keys({**dict(rule_set), "name": role, "match": {"role": role}})


def auth_server_problems(
    sets: Mapping[str, RuleSet], services: Sequence[ServiceSettings], blocks: Sequence[Block]
) -> Iterator[str]:
    """With a block, members may declare an auth server later. Until then, its sites respond with 503."""
    tables: dict[str, RuleSet | ServiceSettings] = {f"rules.{name}": each for name, each in sets.items()}
    tables |= {f"services[{number}]": each for number, each in enumerate(services)}
    tables |= {f"declared[{number}]": each for number, each in enumerate(blocks)}
    first_users: dict[str, str] = {}
    for place, table in tables.items():
        if table.forward_auth:
            first_users.setdefault(table.forward_auth.service, f"{place}.forward_auth.service")

    by_name = {each.name: each for each in services}
    for name, key in first_users.items():
        server = by_name.get(name)
        if server is None and not blocks:
            yield f"{key}: there is no service {name}: add the auth server under [[services]], or correct the name"
        elif server is not None and (server.mode != "http" or server.canary_of):
            yield f"{key}: {name} is a canary or a TCP service: name an HTTP service that is no canary"
