"""A CA's reason in the sentence about a name."""

import pytest

from rosterd.api import changes
from rosterd.api.acme_wording import sentence

URL = "http://a.example.org:80/.well-known/acme-challenge/token"


@pytest.mark.parametrize(
    ("reason", "shown"),
    [
        (f'Fetching {URL}: Get "{URL}": refused', f"Fetching {URL}: refused"),
        (f'Get "{URL}": could not resolve URL "{URL}"', f'Get "{URL}": could not resolve URL'),
        (f'Fetching {URL}: Get "{URL}2": refused', f'Fetching {URL}: Get "{URL}2": refused'),
    ],
)
def test_url_is_shown_once(reason, shown):
    row = {"name": "a.example.org", "state": "failed", "reason": reason, "expires_at": None, "next_attempt_at": None}
    assert sentence({**row, "remedy": "", "budget": ""}).endswith(f": {shown}")
    event = {"event": "acme.order_failed", "name": row["name"], "error": reason}
    assert changes.sentence(event).endswith(f": {shown}")
