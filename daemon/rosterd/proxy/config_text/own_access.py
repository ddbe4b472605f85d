"""Fits two shortcuts of the shipped template to the rest of the file, where they would let others in. Pure."""

import re
from collections.abc import Collection
from typing import Final

from rosterd.proxy.config_text.lines import lines_with

SOCKET_SUFFIX: Final = ".w"

_MAX_PATH_BYTES: Final = 97
"""HAProxy binds a longer name first."""
_LONGEST_ENDING: Final = len(".h1.") + 64

_ABSTRACT: Final = re.compile(r"abns@rosterd-[0-9a-f]{16}(?=\.(?:auth|switch|h[12])\b)")
_CONFINING: Final = ("user", "uid", "chroot", "unix-bind")

_WITHOUT_VERIFICATION: Final = re.compile(
    r" *# HAProxy makes no requests of its own here.*\n"
    r"\.if feature\(OPENSSL\)\n *httpclient\.ssl\.verify none\n\.endif\n"
)


def with_socket_files(text: str, runtime_socket: str) -> str:
    """Replace our abstract sockets, which any local user can open, by files beside the runtime socket.

    They stay abstract if a worker could not open such a file, or if a service's name might not fit into its path.
    """
    prefix = f"{runtime_socket}{SOCKET_SUFFIX}"
    if "abns@rosterd-" not in text or len(prefix.encode()) + _LONGEST_ENDING > _MAX_PATH_BYTES or _is_confined(text):
        return text

    address = f"unix@{prefix}"
    with_files = _ABSTRACT.sub(lambda _: address, text)
    return re.sub(rf"(?m)^[ \t]*bind[ \t]+\S*{re.escape(address)}\S*", r"\g<0> mode 600", with_files)


def _is_confined(text: str) -> bool:
    lines = (line for word in _CONFINING for line in lines_with(text, word))
    return any(line.section.keyword == "global" and line.words[0] in _CONFINING for line in lines)


def with_verified_https(text: str, own_scripts: Collection[str]) -> str:
    """Remove the line by which HAProxy believes any certificate, if the file may make it request a URL."""
    if "httpclient.ssl.verify none" not in text:
        return text
    loads = (line for word in ("lua-load", "lua-load-per-thread") for line in lines_with(text, word))
    has_other_script = any(not any(word in own_scripts for word in line.words[1:2]) for line in loads)
    has_acme = any(line.words[0] == "acme" for line in lines_with(text, "acme"))
    return _WITHOUT_VERIFICATION.sub("", text) if has_other_script or has_acme else text
