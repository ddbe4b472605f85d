"""The questions of `rosterd init`, and the lines that the answers change in the settings file."""

import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest

from rosterd.cli.setup.first_settings import Choices, ask, assignments, edited, require_choices
from rosterd.errors import SetupRefused
from rosterd.settings import ProxySettings, Settings, load

SHIPPED = Path("haproxy/rosterd.toml").resolve()
ADDRESSES = {"10.0.0.5": "eth0", "192.168.1.7": "eth1"}


def answering(*answers: str) -> tuple[Callable[[str], str], list[str]]:
    """Return a function that reads these answers, and the questions that it has printed."""
    left, questions = iter(answers), []

    def read(question: str) -> str:
        questions.append(question)
        return next(left)

    return read, questions


def with_choices(text: str, choices: Choices) -> str:
    for assignment in assignments(choices, load(SHIPPED)):
        text = edited(text, assignment)
    return text


def test_enter_accepts_each_default_and_changes_nothing() -> None:
    read, questions = answering("", "", "", "")
    choices = ask(Choices(), load(SHIPPED), ADDRESSES, read)
    assert choices == Choices("10.0.0.5", 80, "backend", 3000)
    assert [question.rpartition(" [")[2] for question in questions] == ["10.0.0.5]: ", "80]: ", "backend]: ", "3000]: "]
    text = SHIPPED.read_text(encoding="utf-8")
    assert with_choices(text, choices) == text


@pytest.mark.parametrize("match", [{"app": "shop"}, {"role": "shop/eu"}])
def test_enter_keeps_a_match_without_a_usual_role(match: dict[str, str]) -> None:
    loaded = Settings(services=[{"name": "web", "match": match}])
    read, _ = answering("", "", "", "")
    assert list(assignments(ask(Choices(), loaded, ADDRESSES, read), loaded)) == []
    read, _ = answering("", "", "web", "")
    assert ask(Choices(), loaded, ADDRESSES, read).role == "web"


def test_known_answers_are_not_asked_for() -> None:
    """A machine with one address has no choice, and an option is an answer."""
    read, questions = answering("")
    assert ask(Choices(None, 8080, "shop"), Settings(), {"10.0.0.5": "eth0"}, read) == Choices(None, 8080, "shop", 3000)
    assert len(questions) == 1


def test_invalid_answer_is_asked_for_again_with_the_reason() -> None:
    read, questions = answering("eth7", "eth1", "0", "80a", "8080", "web nodes", "web", "")
    assert ask(Choices(), Settings(), ADDRESSES, read) == Choices("192.168.1.7", 8080, "web", 3000)
    assert [question.partition(".\n")[0] for question in questions if ".\n" in question] == [
        "This machine has no such address or interface",
        "A port is a number from 1 to 65535",
        "A port is a number from 1 to 65535",
        "A role has letters, digits, '.', '_' and '-'",
    ]


def test_answers_change_only_their_own_lines(tmp_path: Path) -> None:
    before = SHIPPED.read_text(encoding="utf-8")
    after = with_choices(before, Choices(None, 8080, "shop", 8000))
    changed = set(after.splitlines()) ^ set(before.splitlines())
    assert changed == {
        'http_bind = ":8080"',
        'match = { role = "backend" }',
        'match = { "role" = "shop" }',
        "port = 3000",
        "port = 8000",
    }
    (tmp_path / "new.toml").write_text(after, encoding="utf-8")
    require_choices(Choices(None, 8080, "shop", 8000), load(tmp_path / "new.toml"), "new.toml")


@pytest.mark.parametrize(
    "text", ["", "[proxy]", "[serf]\n[proxy]\n[[services]]\nname = 'a'\n[[services]]\nname = 'b'\n"]
)
def test_missing_line_or_section_is_added_to_the_file(text: str) -> None:
    """If there are several services, the first one gets the line."""
    found = tomllib.loads(with_choices(text, Choices(None, 81, "shop")))
    assert found["proxy"]["http_bind"] == ":81"
    assert found["services"][0]["match"] == {"role": "shop"}
    assert [service.get("match") for service in found["services"][1:]] in ([], [None])


def test_machine_with_ipv6_only_listens_on_all_its_addresses() -> None:
    text = with_choices(SHIPPED.read_text(encoding="utf-8"), Choices(None, 8080, has_ipv6_alone=True))
    proxy = tomllib.loads(text)["proxy"]
    assert (proxy["http_bind"], proxy.get("stats_bind")) == ("[::]:8080", None)
    loaded = Settings(proxy=ProxySettings(http_bind="[::]:80", stats_bind="[2001:db8::5]:1936"))
    assert list(assignments(Choices(has_ipv6_alone=True), loaded)) == []


@pytest.mark.parametrize(("has_ipv6_alone", "binds"), [(False, ":80,:443"), (True, "[::]:80,[::]:443")])
def test_acme_turns_https_on(has_ipv6_alone, binds):
    choices = Choices(has_ipv6_alone=has_ipv6_alone, acme=True)
    written = tomllib.loads(with_choices(SHIPPED.read_text(encoding="utf-8"), choices))
    written.pop("version", None)
    loaded = Settings.model_validate(written)
    assert loaded.tls.is_on
    assert (f"{loaded.proxy.http_bind},{loaded.tls.bind}", list(assignments(choices, loaded))) == (binds, [])


def test_choice_that_has_no_effect_on_the_settings_is_refused() -> None:
    """Another notation in the file or an environment variable may take precedence."""
    with pytest.raises(SetupRefused, match=r'x.toml: set http_bind of proxy to ":81" yourself'):
        require_choices(Choices(None, 81), Settings(), "x.toml")


def test_bind_setting_with_several_addresses_is_not_replaced() -> None:
    """A single address would close the other listeners."""
    loaded = Settings(proxy=ProxySettings(http_bind="192.0.2.1:80,192.0.2.2:80"))
    assert list(assignments(Choices(None, 80), loaded)) == []
    with pytest.raises(SetupRefused, match="set port 8080 there"):
        list(assignments(Choices(None, 8080), loaded))
