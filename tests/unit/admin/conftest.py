"""Clients of the admin interface."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack

import pytest


@pytest.fixture
async def open_connection() -> AsyncIterator[Callable]:
    """`asyncio.open_connection`, whose connections are closed at the end. An open one would fail a later test."""

    async def connect(*arguments, **options):
        reader, writer = await asyncio.open_connection(*arguments, **options)
        opened.callback(writer.close)
        return reader, writer

    with ExitStack() as opened:
        yield connect
