"""Reads and writes endpoints: `host`, `host:port`, an IPv6 address alone or as `[v6]:port`."""

from __future__ import annotations

import ipaddress
import re

HIGHEST_PORT = 65_535


def split_endpoint(text: str, default_port: int) -> tuple[str, int]:
    """Return host and port, with the default for a text without a port."""
    if is_address(text):
        return text, default_port
    host, colon, port = text.rpartition(":")
    if not colon or port_of(port) is None:
        return text.strip("[]"), default_port
    return host.strip("[]"), int(port)


def join_endpoint(host: str, port: int) -> str:
    """Return the text for host and port."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def port_of(text: str) -> int | None:
    """Return the port number in the text; None if it is not a port."""
    if not re.fullmatch(r"[0-9]{1,5}", text) or not 1 <= int(text) <= HIGHEST_PORT:
        return None
    return int(text)


def is_address(text: str) -> bool:
    """Return True if the text is an IP address of either version."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True
