"""Reads from a proxy's configuration files to which hosts it passes requests. Pure."""

import re
from collections.abc import Iterable
from typing import Final

_COMMENT: Final = re.compile(rb"#.*")
_OF_NGINX: Final = re.compile(
    rb"\b(?:(?:proxy|fastcgi|uwsgi|scgi|grpc)_pass|server)\s+[\"']?(?:\w+://)?([\w.-]+)[^;{}\n]*;"
)
_GROUP: Final = re.compile(rb"\bupstream\s+([\w.-]+)\s*\{")


def parse_upstreams(files: Iterable[bytes]) -> set[str]:
    text = b"\n".join(_COMMENT.sub(b"", content) for content in files if b"_pass" in content or b"upstream" in content)
    groups = set(_GROUP.findall(text))
    hosts = (found[1] for found in _OF_NGINX.finditer(text) if found[0].startswith(b"server") or found[1] not in groups)
    return {host.decode() for host in hosts}
