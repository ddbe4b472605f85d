"""Which `defaults` section each section of a configuration inherits from. Pure.

A proxy inherits from the `defaults` section that it names after `from`, or else from the last one above it. A
`defaults` section inherits only from one that it names.

Source: HAProxy's configuration manual, "Proxies".
"""

from collections.abc import Callable, Iterator

from rosterd.proxy.config_text.lines import SectionText, section_texts


def with_inherited[T](
    text: str, nothing: T, extended: Callable[[T, SectionText, int], T]
) -> Iterator[tuple[int, SectionText, T]]:
    """Yield each section with the number of its first line, and with what it inherits.

    `extended` returns what a `defaults` section passes on, from what it inherits, its text and its first line's number.
    """
    named: dict[str, T] = {}
    last = nothing
    for number, section in section_texts(text):
        head = section.head
        is_defaults = head.keyword == "defaults"
        inherited = named.get(head.base, nothing if is_defaults else last)
        if is_defaults:
            last = extended(inherited, section, number)
            if head.name:
                named[head.name] = last
        yield number, section, inherited
