"""A server's copies."""

from dataclasses import fields, replace

from rosterd.model import Server


def test_another_weight_keeps_every_field():
    server = Server(**{each.name: object() for each in fields(Server)})
    assert server.with_weight(7) == replace(server, weight=7)
