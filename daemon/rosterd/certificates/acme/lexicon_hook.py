"""The shipped DNS hook, which changes a TXT record through one of dns-lexicon's providers. `dns_hook` runs it.

Besides `add` and `remove` it has `check`, which sends no request. Lexicon's own client is left out: it would download
the public suffix list to guess a zone that we know.
"""

import argparse
import os
import sys
from collections.abc import Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rosterd.certificates.acme.dns_credentials import HookFailed, check_options, check_token, read_options, read_token
from rosterd.system.tls_clients import use_defaults_of_openssl

if TYPE_CHECKING:
    from lexicon.interfaces import Provider

TTL_S: Final = 60


def main(action: str, name: str = "", value: str = "") -> None:
    """Raises `HookFailed`, or whatever the provider does."""
    provider_name = os.environ["ACME_DNS_PROVIDER"]
    kind = _provider_class(provider_name)
    options = _options(kind)
    ttl = options.pop("ttl", str(TTL_S))
    if not ttl.isdecimal():
        raise HookFailed("ttl in acme.dns_options_file is not a number of seconds")
    if provider_name == "ddns":
        _check_ddns(options)
    if action == "check":
        return

    from lexicon.config import ConfigResolver  # noqa: PLC0415  an optional extra

    # As on lexicon's command line, all keys are in one namespace, on which some providers rely.
    arguments = argparse.Namespace(provider_name=provider_name, domain=os.environ["ACME_DNS_ZONE"], ttl=int(ttl))
    vars(arguments).update(options)
    provider = kind(ConfigResolver().with_args(arguments))  # type: ignore[no-untyped-call]
    provider.authenticate()
    try:
        if action == "add":
            if provider.create_record("TXT", name, value) is False:
                raise HookFailed("the provider has refused the record")
        else:  # providers disagree on what they return for a record that is gone already
            provider.delete_record(None, "TXT", name, value)
    finally:
        provider.cleanup()


def _provider_class(name: str) -> type[Provider]:
    try:
        from lexicon._private import discovery  # noqa: PLC0415  an optional extra
    except ImportError:
        raise HookFailed("needs dns-lexicon: install rosterd[dns], or run: pipx inject rosterd dns-lexicon") from None
    providers = discovery.find_providers()
    if name not in providers:
        usable = (each for each in providers if not discovery.find_missing_extras(each))
        raise HookFailed(f"is unknown: write one of {', '.join(usable)}")
    if discovery.find_missing_extras(name):
        raise HookFailed(f"needs further packages: install dns-lexicon[{name}], or use acme.dns_hook")
    found: type[Provider] = discovery.load_provider_module(name).Provider
    return found


def _options(kind: type[Provider]) -> dict[str, str]:
    """Return the provider's options, with the defaults that its command line has."""
    parser = argparse.ArgumentParser()
    kind.configure_parser(parser)
    defaults = {each.dest: each.default for each in parser._actions if each.dest != "help"}  # noqa: SLF001
    options = {}
    if file := os.environ["ACME_DNS_OPTIONS_FILE"]:
        options = read_options(Path(file))
        check_options(options, f"acme.dns_options_file {file}")
    if file := os.environ["ACME_DNS_TOKEN_FILE"]:
        if "auth_token" not in defaults:
            raise HookFailed(f"takes no token: use acme.dns_options_file, with the keys {', '.join(defaults)}")
        if "auth_token" in options:
            raise HookFailed("acme.dns_token_file and auth_token in acme.dns_options_file exclude each other")
        options["auth_token"] = read_token(Path(file))
        check_token(options["auth_token"], f"acme.dns_token_file {file}")
    if options.keys() - {*defaults, "ttl"}:
        raise HookFailed(f"acme.dns_options_file has an unknown key: the keys are {', '.join(defaults)} and ttl")
    return {key: each for key, each in defaults.items() if each is not None} | options


def _check_ddns(options: Mapping[str, str]) -> None:
    """The provider would find these mistakes only during an order, and would not name them."""
    if options.get("auth_token", "").count(":") != 2:
        raise HookFailed("acme.dns_token_file needs one line of the form ALGORITHM:KEY_NAME:BASE64_SECRET")
    try:
        ip_address(options.get("ddns_server", ""))
    except ValueError:
        raise HookFailed("acme.dns_options_file needs ddns_server: an IP address, without a port") from None


if __name__ == "__main__":
    use_defaults_of_openssl()
    try:
        main(*sys.argv[1:])
    except HookFailed as error:
        sys.exit(str(error))
    except Exception as error:  # noqa: BLE001  each provider has errors of its own
        sys.exit(f"{type(error).__name__}: {' '.join(str(error).split())}")
