"""Finds server options whose value is a member's tag. Without the tag, HAProxy takes the next word as the value."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import pairwise

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.config.review.servers import name_of
from rosterd.config.templates.template_variables import SAMPLES
from rosterd.model import Server
from rosterd.proxy.config_text.lines import ConfigLine
from rosterd.proxy.config_text.proxies import Proxy
from rosterd_node.shared.server_keywords import keywords_of, takes_value

_VALUE = "40961"
"""The samples' value of a tag. It is a number, which most filters leave as it is."""


def samples_with(tags: Collection[str]) -> tuple[Server, ...]:
    return tuple(replace(server, tags=dict.fromkeys(tags, _VALUE)) for server in SAMPLES)


def lost_values(tag: str, with_tag: Iterable[Proxy], without_tag: Iterable[Proxy]) -> Iterator[Finding]:
    """Yield a finding for each such option of a section, by comparing the samples' lines with and without the tag."""
    bare_lines = _server_lines(without_tag)
    found: dict[tuple[str, str], Finding] = {}
    for (title, name), line in _server_lines(with_tag).items():
        if bare := bare_lines.get((title, name)):
            for keyword, following in _emptied(line, bare):
                found.setdefault((title, keyword), _finding(title, tag, keyword, following, line))
    yield from found.values()


def _server_lines(proxies: Iterable[Proxy]) -> dict[tuple[str, str], ConfigLine]:
    return {(proxy.title, name_of(line)): line for proxy in proxies for line in proxy.all("server")}


def _emptied(tagged: ConfigLine, bare: ConfigLine) -> Iterator[tuple[str, str]]:
    """Yield each keyword that loses its value, with the word that then follows it; that is empty at the line's end.

    This compares words and not options, since an earlier option may have lost its value too.
    """
    words = tagged.words[3:]
    following = dict(pairwise((*bare.words[3:], "")))
    for position, (keyword, value) in enumerate(pairwise(words)):
        if takes_value(keyword) and value == _VALUE:
            later_keywords = keywords_of(words[position + 2 :])
            if following.get(keyword) in (*later_keywords, ""):  # any other word is a default
                yield keyword, following[keyword]


def _finding(title: str, tag: str, keyword: str, following: str, line: ConfigLine) -> Finding:
    effect = f", and HAProxy takes `{following}` for it" if following else ""
    variable = f"server.tags.{tag}" if tag.isidentifier() else f'server.tags["{tag}"]'
    return Finding(
        Kind.TAG_WITHOUT_DEFAULT,
        f"in {title}, `{keyword}` loses its value if a member lacks the tag {tag}{effect}",
        f'give a default, as in `{keyword} {{{{ {variable} or "VALUE" }}}}`',
        line.text,
        harm=f"{keyword} of {title}",
    )
