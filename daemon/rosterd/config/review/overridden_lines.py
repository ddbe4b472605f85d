"""Finds lines that lose their effect where a line of the operator's meets one of rosterd's."""

from collections.abc import Iterator

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.model import ParsedConfig
from rosterd.proxy.config_text.json_log import is_json_log
from rosterd.proxy.config_text.proxies import Proxy


def overridden_description(config: ParsedConfig) -> Iterator[Finding]:
    for section, line in config.frame:
        if section == "global" and line.startswith("description "):
            remedy = "to keep your text on the statistics page, write it after `stats show-desc`"
            yield Finding(
                Kind.OWN_DESCRIPTION, "HAProxy shows rosterd's `description` in place of this one", remedy, line
            )


def overridden_json_log(proxy: Proxy) -> Iterator[Finding]:
    has_json_log = False
    for line in proxy.lines:
        match line.words:
            case _ if is_json_log(line):
                has_json_log = True
            case ["option", "httplog" | "httpslog" | "tcplog" as name, *_] if has_json_log:
                yield Finding(
                    Kind.JSON_LOG_REPLACED,
                    f"in {proxy.title}, `option {name}` replaces the JSON access log",
                    "remove it",
                    line.text,
                )
