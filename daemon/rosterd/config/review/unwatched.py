"""Names the parts of a custom template that only `proxy.watch_all` watches."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator

from rosterd.model.running import is_internal_backend
from rosterd.proxy.config_text.proxies import Proxy
from rosterd_node.shared.server_keywords import keyword_pairs


def unwatched_parts(proxies: Iterable[Proxy], services: Container[str], tls_dir: str) -> Iterator[str]:
    """Yield each backend that has servers and is no service, and each certificate outside rosterd's `tls_dir`."""
    for proxy in proxies:
        if proxy.has_any_server and proxy.name not in services and not is_internal_backend(proxy.name):
            yield proxy.title
        for line in proxy.lines:
            for option, name in keyword_pairs(line.words):
                if option in ("crt", "crt-list") and not name.startswith(f"{tls_dir}/"):
                    yield f"{option} {name}"
