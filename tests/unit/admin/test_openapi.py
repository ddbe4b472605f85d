"""The OpenAPI description is complete, and the answers match it."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest
from pydantic import ValidationError

from rosterd.admin.http.connection import RateLimiter
from rosterd.admin.server import OPENAPI, application
from rosterd.api.explain import explanation
from rosterd.api.status import ready_answer
from testbed.reports import EARLY, at_work
from tests.support.answers import members_answer, status_answer
from tests.support.insight import insight
from tools.openapi import strict_adapters

DOCUMENT: dict[str, Any] = json.loads(OPENAPI.read_text(encoding="utf-8"))
ASSETS = frozenset({"/page.css", "/page.js", "/page.svg", "/page-warning.svg", "/page-critical.svg", "/help.html"})
"""Files of the web page, which are not part of the API."""


def objects(value: object) -> Iterator[dict[str, Any]]:
    """Yield every object in a JSON value."""
    if isinstance(value, dict):
        yield value
        for each in value.values():
            yield from objects(each)
    elif isinstance(value, list):
        for each in value:
            yield from objects(each)


def test_every_path_is_described() -> None:
    """Every described path exists and allows only GET."""
    app = application(insight(lambda: EARLY), RateLimiter(time.monotonic), hosts=None, max_streams=1)
    routes = {
        (route.resource.canonical, route.method)
        for route in app.router.routes()
        if route.resource is not None and route.method != "HEAD"
    }
    assert {path for path, _ in routes} - ASSETS == set(DOCUMENT["paths"])
    assert {method for _, method in routes} == {"GET"}
    assert {method for path in DOCUMENT["paths"].values() for method in path} == {"get"}


def test_every_reference_has_a_target() -> None:
    """Every schema is referenced."""
    named = {one["$ref"] for one in objects(DOCUMENT) if "$ref" in one}
    assert named == {f"#/components/schemas/{name}" for name in DOCUMENT["components"]["schemas"]}


def test_every_field_has_a_description() -> None:
    """A name alone does not explain a field."""
    schemas = DOCUMENT["components"]["schemas"]
    undescribed = {
        f"{name}.{field}"
        for name, schema in schemas.items()
        for field, shape in schema["properties"].items()
        if "description" not in shape and "$ref" not in shape and "enum" not in shape
    }
    # A field with the name `for` needs a syntax that has no place for a description. Its schema explains it.
    assert undescribed == {"Wait.service", "Wait.server", "Wait.for"}


@pytest.mark.parametrize("report", [EARLY, at_work()])
def test_answers_match_their_description(report: Any) -> None:
    """The reports are those of a daemon that has just started and of a working one."""
    strict_adapters()["/v1/status"].validate_python([status_answer(report)])
    strict_adapters()["/v1/members"].validate_python([members_answer(report)])
    strict_adapters()["/v1/explain"].validate_python([explanation(report, "web-1")])
    strict_adapters()["/readyz"].validate_python([ready_answer(report)])


def test_field_without_a_description_does_not_match() -> None:
    """This holds for nested objects too."""
    answer: dict[str, Any] = json.loads(json.dumps(status_answer(at_work())))
    answer["services"][0]["servers"][0]["surprise"] = 1
    with pytest.raises(ValidationError, match="surprise"):
        strict_adapters()["/v1/status"].validate_python([answer])
