"""`rosterd acme export-key` and `import-key`, which work on the state directory and do not need the daemon."""

import os
import sys
from pathlib import Path

import click

from rosterd.certificates.acme.account import account_key_in, configured_key, read_account_key
from rosterd.certificates.acme.store import Store
from rosterd.errors import AcmeError
from rosterd.settings import load
from rosterd.system.files import MIB
from rosterd_node.shared import advice


def export_key(settings_file: Path | None, *, creates: bool = False) -> int:
    settings = load(settings_file)
    if settings.acme.account_key_file is not None:
        key = configured_key(settings.acme.account_key_file)
    elif creates:
        key = _store(settings.proxy.state_dir).account_key(None)
    else:
        file = _store(settings.proxy.state_dir).key_file
        try:
            file.lstat()
        except FileNotFoundError:
            raise AcmeError(f"{file}: does not exist: the daemon makes it once acme.enabled is set") from None
        except OSError as error:
            raise AcmeError(f"{file}: cannot be read: {error.strerror}: run this as root") from None
        key = read_account_key(file, str(file))
    click.echo(key.pem, nl=False)
    return 0


def import_key(settings_file: Path | None) -> int:
    settings = load(settings_file)
    if (file := settings.acme.account_key_file) is not None:
        raise AcmeError(f"acme.account_key_file is set: put the key into {file}, or remove that setting")
    if sys.stdin.isatty():
        raise AcmeError(f"the key is read from standard input: pipe `{advice.EXPORT_KEY}` into this command")
    key = account_key_in(sys.stdin.buffer.read(MIB), "standard input")
    kept = _store(settings.proxy.state_dir).replace_account_key(key)
    click.echo(f"the account key has the thumbprint {key.thumbprint}{f'; the previous one is {kept}' if kept else ''}")
    return 0


def _store(state_dir: Path) -> Store:
    """Root goes on as the directory's owner: the daemon must own new files, and could have put links there."""
    try:
        owner = state_dir.stat()
    except OSError as error:
        raise AcmeError(f"proxy.state_dir {state_dir}: {error.strerror}: start rosterd once") from None
    if os.geteuid() == 0 and owner.st_uid != 0:
        os.setgroups([])
        os.setgid(owner.st_gid)
        os.setuid(owner.st_uid)
    return Store(state_dir)
