"""No value of a mistyped setting reaches the log or the status."""

import json

import pytest

from rosterd.errors import SettingsError
from rosterd.services.spec import ServiceSettings
from rosterd.settings import Settings, load

WORD = "s3cretWord9"
SHAPES = (
    WORD,
    f"https://user:{WORD}@host.test/x",
    f"path?token={WORD} x",
    f"Authorization: Bearer {WORD}",
    f'it\'s "{WORD}", or\\so',
    f"{WORD}{'x' * 300}!",
)


def keys_of(model, *parents):
    for name, field in model.model_fields.items():
        kinds = (field.annotation, *getattr(field.annotation, "__args__", ()))
        inner = next((each for each in kinds if hasattr(each, "model_fields")), None)
        yield from keys_of(inner, *parents, name) if inner else [(*parents, name)]


def files_with(key, value):
    section, *rest = key
    is_list = section in ("services", "declared")
    head = {"services": '[[services]]\nname = "a"\n', "declared": '[[declared]]\nhosts = ["*"]\n'}.get(section)
    if is_list and rest == [head.split()[1]]:
        head = f"[[{section}]]\n"
    for written in value, f"[{value}]", f"{{ a = {value} }}":
        yield f"{head}{'.'.join(rest)} = {written}\n" if is_list else f"{'.'.join(key)} = {written}\n"


@pytest.mark.parametrize("shape", SHAPES, ids=range(len(SHAPES)))
def test_only_the_whole_error_has_the_value(tmp_path, shape):
    path = tmp_path / "rosterd.toml"
    keys = {*keys_of(Settings), *keys_of(ServiceSettings, "services")}
    keys = {key for key in keys if key[-1] != "rules"}  # the name of a rule set is in the status anyway
    errors = {}
    for text in (text for key in sorted(keys) for text in files_with(key, json.dumps(shape))):
        path.write_text(text)
        try:
            load(path)
        except SettingsError as error:
            errors[text] = error
    assert any(WORD in str(each) for each in errors.values())
    logged = {text: each.for_log or str(each) for text, each in errors.items()}
    leaks = [f"{text}: {each}" for text, each in logged.items() if WORD.lower() in each.lower()]
    assert not leaks, "\n".join(leaks)


@pytest.mark.parametrize("line", ['mode = "https"', 'balance = "round-robin"', 'sticky = "Cookie"', 'hosts = "a.test"'])
def test_advice_is_not_taken_for_the_value(tmp_path, line):
    (path := tmp_path / "rosterd.toml").write_text(f'[[services]]\nname = "x"\n{line}\n')
    with pytest.raises(SettingsError) as raised:
        load(path)
    assert raised.value.for_log == str(raised.value)
