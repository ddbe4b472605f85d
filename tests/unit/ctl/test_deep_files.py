"""A Compose file that is nested too deep is refused, if possible before Compose spends minutes on it."""

import pytest

from rosterd_ctl.errors import Refused
from rosterd_ctl.project.checkout import Checkout, Selection
from rosterd_ctl.project.yaml_text import parse_yaml

START = "name: shop\nservices: {}\n"


def nested(depth):
    return f"x-deep: {'{a: [' * (depth // 2)}1{']}' * (depth // 2)}\n"


@pytest.mark.parametrize("file", ["compose.yaml", "compose.override.yaml"])
@pytest.mark.parametrize("depth", [400, 100_000])
@pytest.mark.parametrize("read", [Checkout.read, Checkout.targets])
def test_deep_file_is_refused_with_its_line_without_compose(tmp_path, monkeypatch, file, depth, read):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", "")
    (tmp_path / "compose.yaml").write_text(START)
    (tmp_path / file).write_text(START + nested(depth))
    with pytest.raises(Refused, match=f"^{file}, line 3, is nested more than 100 levels deep"):
        read(Checkout(Selection()))


def test_what_compose_prints_has_the_same_limit():
    """It has the included files too."""
    assert parse_yaml(START + nested(98))["name"] == "shop"
    with pytest.raises(Refused, match="nested more than 100 levels deep"):
        parse_yaml(START + nested(400))
