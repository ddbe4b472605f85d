"""Reads the settings of a node's Serf agent from the environment.

| variable | meaning | default |
|---|---|---|
| `NODE` | the name that people know the node by; tag `node` | required |
| `NODE_RUN` | the node's run directory: configuration and tags go there | required |
| `NODE_ADDRESS` | address to bind | every address; Serf advertises the first private one |
| `NODE_EXACT_NAME_AT` | at this address, the Serf name is NODE without a suffix | always a suffix |
| `SERF_ADVERTISE` | without NODE_ADDRESS, the address to advertise | Serf's choice |
| `SERF_ROLE` | tag `role`: which service the node serves | required |
| `SERVICE_PORT` | tag `port`; the agent starts when it is listened on, or after 10 s; makes it drainable | no tag |
| `SERF_TAGS` | further tags, `key=value,key=value`, as in `zone=a,hosts=a.example.org,b.example.org` | none |
| `SERF_JOIN` | nodes to join, `host` or `host:port`, with commas | none |
| `SERF_JOIN_FILE` | a file with the same, one a line, and `#` comments; may be absent; read at every start | none |
| `SERF_SNAPSHOT_FILE` | where Serf keeps its members; with a gossip key, the next start joins these too | no file |
| `SERF_GOSSIP_PORT` | gossip port | 7946 |
| `SERF_RPC_ADDRESS` | where the RPC listens, `host:port` | 127.0.0.1:7373 |
| `SERF_RPC_AUTH_FILE` | a file that holds the RPC key | no key |
| `SERF_ENCRYPT_KEY_FILE` | a file that holds the gossip key: base64 of 16, 24 or 32 bytes | no encryption |
| `SERF_KEYRING_FILE` | instead, a file with all gossip keys, which the agent keeps up to date | no file |

The error lists all mistakes, not only the first. Secrets are in files, and the environment has only their names.
"""

from __future__ import annotations

import base64
import json
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from rosterd_node.shared.declaration import is_list
from rosterd_node.shared.endpoints import HIGHEST_PORT, is_address, port_of
from rosterd_node.shared.tags import BALANCER, KEY, KEY_RULE, TagError, misread, plain_name

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

GOSSIP_PORT = 7946
ENCRYPT_KEY_SIZES = (16, 24, 32)
MAX_FILE_BYTES = 1024 * 1024


class AgentSettingsError(Exception):
    """One or more variables are wrong. `problems` has a sentence for each, which begins with its name."""

    def __init__(self, problems: Iterable[str]) -> None:
        self.problems = tuple(problems)
        super().__init__("\n".join(self.problems))


@dataclass(frozen=True, slots=True)
class AgentSettings:
    """The valid settings. Their repr does not show secrets."""

    node: str
    run: Path
    address: str | None
    role: str
    port: int | None
    tags: tuple[tuple[str, str], ...]
    join: tuple[str, ...]
    gossip_port: int
    rpc_address: str
    rpc_auth: str | None = field(repr=False)
    encrypt_key: str | None = field(repr=False)
    advertise: str | None = None
    snapshot: Path | None = None
    keyring: Path | None = None
    exact_name_at: str | None = None
    doubts: tuple[str, ...] = ()
    """What would be misread, each with its variable and the remedy; an agent can start in spite of it."""

    @property
    def has_gossip_key(self) -> bool:
        return bool(self.keyring or self.encrypt_key)

    @property
    def is_keyless_balancer(self) -> bool:
        return self.role == BALANCER and not self.has_gossip_key


def read_settings(environ: Mapping[str, str]) -> AgentSettings:
    """Read the variables of the module's table.

    Raises:
        AgentSettingsError: with every mistake, not just the first.
    """
    reader = _Reader(environ)
    settings = AgentSettings(
        node=reader.name("NODE"),
        run=reader.directory("NODE_RUN"),
        address=reader.address("NODE_ADDRESS"),
        role=reader.name("SERF_ROLE"),
        port=reader.port("SERVICE_PORT"),
        tags=reader.tags("SERF_TAGS"),
        join=(*reader.seeds("SERF_JOIN", environ.get("SERF_JOIN", "")), *reader.seed_file("SERF_JOIN_FILE")),
        gossip_port=reader.port("SERF_GOSSIP_PORT") or GOSSIP_PORT,
        rpc_address=reader.host_port("SERF_RPC_ADDRESS", "127.0.0.1:7373"),
        rpc_auth=reader.secret("SERF_RPC_AUTH_FILE"),
        encrypt_key=reader.encrypt_key("SERF_ENCRYPT_KEY_FILE"),
        advertise=reader.address("SERF_ADVERTISE"),
        snapshot=Path(environ["SERF_SNAPSHOT_FILE"]) if environ.get("SERF_SNAPSHOT_FILE") else None,
        keyring=reader.keyring("SERF_KEYRING_FILE"),
        exact_name_at=reader.address("NODE_EXACT_NAME_AT"),
        doubts=tuple(reader.doubts),
    )
    if reader.problems:
        raise AgentSettingsError(reader.problems)
    return settings


def read_small_file(path: Path) -> str:
    """Return the text of a file of keys or seeds, without the byte order mark that Windows editors add.

    Raises:
        OSError: it cannot be read, is too large, or is no text.
    """
    with path.open("rb") as file:
        content = file.read(MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise OSError(f"{path} is larger than 1 MiB")
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError:
        raise OSError(f"{path} is not UTF-8: save it as UTF-8") from None


def seeds_in(text: str) -> tuple[str, ...]:
    """Return the entries of a list of nodes to join. No entry has a blank, so any usual separator is accepted."""
    return tuple(re.findall(r"[^\s,;]+", re.sub(r"#.*", "", text)))


def _is_seed(text: str) -> bool:
    found = re.fullmatch(r"(?:[\w.-]+|\[[\w:.%-]+\])(?::(\d+))?", text)
    return is_address(text) or (found is not None and port_of(found[1] or "1") is not None)


def keys_of(keyring: str) -> tuple[str, ...]:
    """Return the keys of Serf's keyring file. The first one is in use.

    Raises:
        ValueError: the text is not a keyring, or has no key.
    """
    try:
        keys = json.loads(keyring)
    except RecursionError:
        keys = None
    if not isinstance(keys, list) or not keys or not all(isinstance(key, str) and _is_key(key) for key in keys):
        raise ValueError("no list of keys")
    return tuple(keys)


def _is_key(text: str) -> bool:
    try:
        return len(base64.b64decode(text, validate=True)) in ENCRYPT_KEY_SIZES
    except ValueError:  # includes binascii.Error
        return False


class _Reader:
    """Parses variables, with a method for each kind. Mistakes are collected."""

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._environ = environ
        self.problems: list[str] = []
        self.doubts: list[str] = []

    def name(self, key: str) -> str:
        text = self._environ.get(key, "")
        try:
            plain_name(text)
        except TagError as error:
            self._note(key, str(error) if text else "missing")
        return text

    def directory(self, key: str) -> Path:
        text = self._environ.get(key, "")
        if not text:
            self._note(key, "missing")
        elif not Path(text).is_dir():
            self._note(key, f"{text} is not a directory")
        return Path(text)

    def address(self, key: str) -> str | None:
        text = self._environ.get(key)
        if not text:
            return None
        if not is_address(text):
            self._note(key, f"{text!r} is not an IP address: write one without a port or a prefix length")
        return text

    def port(self, key: str) -> int | None:
        text = self._environ.get(key)
        if not text:
            return None
        port = port_of(text)
        if port is None:
            self._note(key, f"{text!r} is not a port from 1 to {HIGHEST_PORT}")
        return port

    def host_port(self, key: str, default: str) -> str:
        text = self._environ.get(key) or default
        host, colon, port = text.rpartition(":")
        if not (colon and host and port_of(port)):
            self._note(key, f"{text!r} is not host:port, such as {default}")
        return text

    def words(self, key: str) -> tuple[str, ...]:
        return tuple(word.strip() for word in self._environ.get(key, "").split(",") if word.strip())

    def seeds(self, key: str, text: str) -> tuple[str, ...]:
        seeds = seeds_in(text)
        remedy = "write host or host:port, without quotes or a scheme"
        self.doubts += (f"{key}: {seed[:80]!r} is not a node to join: {remedy}" for seed in seeds if not _is_seed(seed))
        return seeds

    def seed_file(self, key: str) -> tuple[str, ...]:
        path = self._environ.get(key)
        return self.seeds(key, self._content(key, path)) if path and Path(path).exists() else ()

    def tags(self, key: str) -> tuple[tuple[str, str], ...]:
        tags: list[tuple[str, str]] = []
        for word in self.words(key):
            name, equals, value = (part.strip() for part in word.partition("="))
            if tags and is_list(tags[-1][0]) and (not equals or word.startswith("/")):
                tags[-1] = tags[-1][0], f"{tags[-1][1]},{word}"
                continue
            if not equals or not KEY.fullmatch(name):
                self._note(key, f"{word!r} is not key=value, with a key of {KEY_RULE}")
                continue
            if remedy := misread(word):
                self.doubts.append(f"{key}: {remedy}")
            tags.append((name, value))
        return tuple(tags)

    def secret(self, key: str) -> str | None:
        path = self._environ.get(key)
        if not path:
            return None
        secret = self._content(key, path).strip()
        if not secret:
            self._note(key, f"{path} is empty or cannot be read")
        return secret

    def encrypt_key(self, key: str) -> str | None:
        secret = self.secret(key)
        if secret and not _is_key(secret):
            self._note(key, f"{self._environ[key]} is not base64 of 16, 24 or 32 bytes")
        return secret

    def keyring(self, key: str) -> Path | None:
        path = self._environ.get(key)
        if not path:
            return None
        try:
            keys_of(self._content(key, path))
        except ValueError:
            self._note(key, f"{path} has no keys: run `rosterd-node token` on another node, and join again here")
        return Path(path)

    def _content(self, key: str, path: str) -> str:
        try:
            return read_small_file(Path(path))
        except OSError as error:
            self._note(key, f"cannot read {path}: {error}")
            return ""

    def _note(self, key: str, problem: str) -> None:
        self.problems.append(f"{key}: {problem}")
