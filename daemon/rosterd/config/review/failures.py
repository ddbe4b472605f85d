"""Makes findings of the error that has ended a check."""

import re

from rosterd.config.review.finding import Finding
from rosterd.config.review.kinds import Kind
from rosterd.errors import (
    ConfigRefused,
    ProxyBinaryError,
    RenderFailed,
    SettingsError,
    StateDirUnreadable,
    TemplateError,
)

_PLACED = re.compile(r"(?P<place>\S+)(?P<source> \([^)]*\))?: (?P<fact>.+)", re.DOTALL)
"""A key may be followed by the file or the variable that has set it."""

_REFUSED_LINE = re.compile(r"(?P<place>.+:\d+): HAProxy refuses this line\n")


def findings_of(error: Exception, settings_file: str, template_file: str) -> list[Finding]:
    """Return a finding for each mistake. Its fact is the whole message, with any advice that this has."""
    message = str(error) or repr(error)
    match error:
        case SettingsError():
            usual = Finding(Kind.INVALID_SETTINGS, "", "correct the settings at this place", place=settings_file)
            return [_with_sentence(usual, problem) for problem in error.problems]
        case TemplateError() if not isinstance(error, RenderFailed):
            usual = Finding(Kind.INVALID_TEMPLATE, "", "correct the template at this place", place=template_file)
            return [_with_sentence(usual, line) for line in message.splitlines()]
        case ConfigRefused():
            headline = _REFUSED_LINE.match(message)
            place = headline["place"] if headline else template_file
            fact = message[headline.end() :] if headline else message
            return [Finding(Kind.HAPROXY_REFUSES, fact, "correct the lines or files that it names", place=place)]
        case ProxyBinaryError():
            remedy = "install HAProxy, or name a working one in proxy.binary"
            return [Finding(Kind.HAPROXY_UNUSABLE, message, remedy, place="proxy.binary")]
        case StateDirUnreadable():
            remedy = "use the release that has written it, or an empty directory"
            return [Finding(Kind.STATE_FORMAT, message, remedy, place="proxy.state_dir")]
    return [Finding(Kind.CHECK_FAILED, message, "remove that cause, and check again", place="check")]


def _with_sentence(finding: Finding, sentence: str) -> Finding:
    """Give a finding its fact, and the place with which the sentence may begin."""
    if placed := _PLACED.fullmatch(sentence):
        return finding._replace(place=placed["place"], fact=sentence if placed["source"] else placed["fact"])
    return finding._replace(fact=sentence)
