"""Runs the program that adds and removes the TXT records of dns-01 challenges: `PROGRAM add|remove NAME VALUE`.

The program is the operator's, or else `lexicon_hook`. It gets the paths of the credentials, which therefore are in no
setting, argument or variable. Its last line of output becomes the reason of a failure, without these credentials.
All functions block.
"""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import quote, quote_plus

from rosterd.certificates.acme.dns_credentials import HookFailed, read_options, read_token
from rosterd.certificates.acme.ledger import Failure, Record, Scope
from rosterd.escaping import escaped
from rosterd.settings.acme import AcmeSettings
from rosterd_node import memory_file

HOOK_WITHIN_S: Final = 120.0
MAX_OUTPUT: Final = 65536
MAX_LINE: Final = 1000
MIN_SECRET: Final = 4


def change_record(settings: AcmeSettings, action: str, record: Record) -> None:
    """Raises `Failure`."""
    try:
        _run(settings, (action, record.name, record.value), record.zone)
    except HookFailed as error:
        raise Failure(f"cannot {action} the TXT record {record.name}: {error}", Scope.NAME) from None


def problems_of(settings: AcmeSettings) -> Iterator[str]:
    """Yield why the hook cannot work, as far as that shows without a request to the provider."""
    if settings.dns_hook is not None:
        if not settings.dns_hook.is_file() or not os.access(settings.dns_hook, os.X_OK):
            yield f"acme.dns_hook {settings.dns_hook}: is not an executable file: check the path, and run chmod +x"
        try:
            _secrets(settings)
        except HookFailed as error:
            yield str(error)
    elif settings.dns_provider is not None:
        try:
            _run(settings, ("check",), settings.dns_zones[0])
        except HookFailed as error:
            yield str(error)


def _run(settings: AcmeSettings, arguments: Sequence[str], zone: str) -> None:
    secrets = _secrets(settings)
    environ = _environment(settings, zone)
    if settings.dns_hook is not None:
        label = f"acme.dns_hook {settings.dns_hook}"
        program = [str(settings.dns_hook)]
    else:
        label = f"acme.dns_provider {settings.dns_provider}"
        program = [sys.executable, "-P", "-m", "rosterd.certificates.acme.lexicon_hook"]
        environ["PYTHONPATH"] = os.pathsep.join(sys.path)  # Debian's package adds its folder at run time
    try:
        code, output = _output_of([*program, *arguments], environ)
    except subprocess.TimeoutExpired:
        raise HookFailed(f"{label}: has not ended within {HOOK_WITHIN_S:g} s") from None
    except OSError as error:
        raise HookFailed(f"{label}: cannot be started: {error.strerror}") from None
    if code != 0:
        raise HookFailed(f"{label}: {_last_line(output, secrets) or f'has ended with the exit code {code}'}")


def _environment(settings: AcmeSettings, zone: str) -> dict[str, str]:
    """The daemon's own variables stay out, since they may have its keys."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("ROSTERD_", "SERF_"))}
    return inherited | {
        "ACME_DNS_ZONE": zone,
        "ACME_DNS_PROVIDER": settings.dns_provider or "",
        "ACME_DNS_TOKEN_FILE": str(settings.dns_token_file or ""),
        "ACME_DNS_OPTIONS_FILE": str(settings.dns_options_file or ""),
    }


def _output_of(command: Sequence[str], environ: Mapping[str, str]) -> tuple[int, str]:
    """The output goes to memory: a pipe would make us wait for each process that the program leaves behind."""
    with (
        open(memory_file.create("dns-hook"), "w+b") as output,  # noqa: PTH123  a descriptor
        subprocess.Popen(  # noqa: S603  the operator's program
            command, env=environ, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        ) as process,
    ):
        try:
            code = process.wait(HOOK_WITHIN_S)
        except subprocess.TimeoutExpired:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            raise
        output.seek(max(0, output.seek(0, os.SEEK_END) - MAX_OUTPUT))
        return code, output.read(MAX_OUTPUT).decode(errors="replace")


def _secrets(settings: AcmeSettings) -> list[str]:
    """Return the credentials and their parts, as a message may spell them; the longest first."""
    values = []
    if settings.dns_token_file is not None:
        values.append(read_token(settings.dns_token_file))
    if settings.dns_options_file is not None:
        values.extend(read_options(settings.dns_options_file).values())
    parts = {part for value in values for part in (value, *re.split(r"[\s:]", value)) if len(part) >= MIN_SECRET}
    spellings = {each for part in parts for each in (part, quote(part), quote_plus(part), repr(part)[1:-1])}
    return sorted(spellings, key=len, reverse=True)


def _last_line(output: str, secrets: Sequence[str]) -> str:
    for secret in secrets:
        output = output.replace(secret, "***")
    return escaped(output.strip().rpartition("\n")[2][-MAX_LINE:])
