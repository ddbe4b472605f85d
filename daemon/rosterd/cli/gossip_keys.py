"""The commands about gossip keys: `rosterd keys list` and `rosterd keys rotate`.

They reach all members through this machine's agent, and do not need the daemon.
"""

import asyncio
import os
from collections.abc import Callable, Collection
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any, Final

import click

from rosterd.errors import KeysError
from rosterd.members.missing import Machine
from rosterd.paths import KEYRING
from rosterd.serf.keys import Keyring, KeyRotation, KeyTable, digest_of, key_rotation, pending_key
from rosterd.serf.missing_search import machines_file, restarted_file
from rosterd.settings import Settings, load

Show = Callable[[Any], None]

STORED_KEYRING: Final = "SERF_STORED_KEYRING_FILE"
"""A container with this variable keeps a rotated key: see rosterd_node/stored_keyring.py."""
SECRETS: Final = "/run/secrets/"


def list_keys(settings_file: Path | None, within_s: float, show: Show) -> int:
    """Show each key with the number of its members; return 1 if members have different keys."""
    table = asyncio.run(_table(settings_file, within_s))
    rows = [{"key": digest_of(key), "members": members} for key, members in sorted(table.keys.items())]
    show({"keys": rows, "members": table.members, "settled": table.is_settled, "away": list(table.away)})
    return 0 if table.is_settled else 1


def rotate(settings_file: Path | None, keyring: Path | None, within_s: float, without: Collection[str]) -> int:
    """Replace the gossip key on all members, and print each step when it is done."""
    return asyncio.run(_rotate(settings_file, _keyring(keyring), within_s, without))


def show_rotation(settings_file: Path | None, keyring: Path | None, within_s: float, without: Collection[str]) -> int:
    """Print what `rotate` would do."""
    ring = _keyring(keyring)
    in_use = ring.read()[0]
    saved = ring.next_key()
    table = asyncio.run(_table_before_rotation(settings_file, within_s, without))
    next_key = pending_key(saved, table.keys)
    new = f"the key {digest_of(next_key)} of a rotation that was interrupted" if next_key else "a new key"
    click.echo(f"{table.members} members would get {new}, and remove the present one, {digest_of(in_use)}")
    click.echo(f"{ring} would have the new key")
    _print_away(table, "would keep")
    return 0


async def _rotate(settings_file: Path | None, keyring: Keyring, within_s: float, without: Collection[str]) -> int:
    async with _members(settings_file, within_s, without) as members:
        await members.rotate(keyring, click.echo)
        _print_away(await members.table(), "has")
    click.echo(_last_step(keyring))
    return 0


def _keyring(named: Path | None) -> Keyring:
    return Keyring(named or Path(os.environ.get(STORED_KEYRING) or KEYRING))


def _key_is_secret() -> bool:
    """Return whether this is a container that gets its key from the operator, and whose nodes have no tokens."""
    return bool(os.environ.get(STORED_KEYRING)) or os.environ.get("SERF_ENCRYPT_KEY_FILE", "").startswith(SECRETS)


def _last_step(keyring: Keyring) -> str:
    """Return what the operator still has to do after a rotation."""
    if not _key_is_secret():
        return "earlier tokens are no longer valid: `rosterd-node token` prints a new one"
    remedy = f"change the secret (GOSSIP_KEY in the example's .env) on every balancer to the key in {keyring}"
    if os.environ.get(STORED_KEYRING):
        return f"now {remedy}: the volume keeps the new key, but a balancer without it would start with the old one"
    return f"now {remedy}, and recreate their containers: this one would return to the old key at its next start"


async def _table(settings_file: Path | None, within_s: float) -> KeyTable:
    serf = load(settings_file).serf
    async with key_rotation(serf.host_port, serf.plain_auth_key, within_s) as members:
        return await members.table()


async def _table_before_rotation(settings_file: Path | None, within_s: float, without: Collection[str]) -> KeyTable:
    async with _members(settings_file, within_s, without) as members:
        table = await members.table()
        await members.require_no_failed_node()
        return table


def _members(
    settings_file: Path | None, within_s: float, without: Collection[str]
) -> AbstractAsyncContextManager[KeyRotation]:
    settings = load(settings_file)
    serf = settings.serf
    (missing, restarted) = _remembered(settings)
    return key_rotation(serf.host_port, serf.plain_auth_key, within_s, {*without, *restarted}, missing)


def _remembered(settings: Settings) -> tuple[list[Machine], Collection[str]]:
    """Return the missing machines and the restarted members from the daemon's file, since it may be stopped."""
    if not settings.policy.stable_addresses:  # the daemon then keeps no such file up to date
        return [], ()
    file = machines_file(settings.proxy.state_dir)
    try:
        return file.read() or [], restarted_file(settings.proxy.state_dir).read() or ()
    except PermissionError:
        raise KeysError(f"{file.path}, which lists the missing machines, may not be read: run this as root") from None
    except (OSError, ValueError) as error:
        raise KeysError(f"cannot tell which machines are missing: {file.path}: {error}") from error


def _print_away(table: KeyTable, verb: str) -> None:
    remedy = "run `rosterd-node join` there again, with a new token"
    if _key_is_secret():
        remedy = "write the new key into its agent's `keyring_file`"
    for name in table.away:
        click.echo(f"{name} is away and {verb} the old key: if it comes back, {remedy}")
