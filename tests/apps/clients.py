"""Clients of the applications. None repeats a request."""

import asyncio
import http.client
from contextlib import closing

import aiohttp

from demo.traffic.http import Answer, GarbledAnswerError
from demo.traffic.load import Load, LoadPlan
from tests.apps.applications import WEBSOCKETS
from tests.support.waiting import until

TIMEOUT_S = 45.0
AT_ONCE = 1e6
"""The rate of a burst."""


class WebSocketLoad(Load):
    """Each request opens a WebSocket, and succeeds if its message comes back."""

    async def _ask(self, path, *, kept):  # noqa: ARG002  a WebSocket ends its connection
        url = f"ws://{self.plan.address}:{self.plan.port}{path}"
        try:
            async with aiohttp.ClientSession() as session, session.ws_connect(url) as connection:
                await connection.send_str("Hello")
                echo = await connection.receive()
        except aiohttp.WSServerHandshakeError as error:
            return Answer(error.status, {}, b"")
        except aiohttp.ClientError as error:
            raise ConnectionResetError from error
        if echo.data != "Hello":
            raise GarbledAnswerError(echo)
        return Answer(200, {}, b"")


def load(front, application, **plan):
    """Return a load on the application's page at its usual rate, unless `plan` says otherwise."""
    plan = {"path": application.page, "rate": application.rate, "host": application.host, "timeout_s": TIMEOUT_S} | plan
    kind = WebSocketLoad if application is WEBSOCKETS else Load
    return kind(LoadPlan(front.address, front.port, **plan))


def send(*loads):
    """Run loads together until each has sent its number of requests, and return all samples."""

    async def run():
        await asyncio.gather(*(one.run() for one in loads))

    asyncio.run(run())
    return [sample for one in loads for sample in one.samples]


def during(event, loads):
    """Run loads from before an event until a second's worth of requests after it; return the samples of each."""

    async def further(seconds):
        goals = {one: len(one.samples) + seconds * one.plan.rate for one in loads}
        await until(lambda: all(len(one.samples) >= goal for one, goal in goals.items()))

    async def run():
        running = asyncio.gather(*(one.run() for one in loads))
        try:
            await further(0.3)
            await asyncio.to_thread(event)
            await further(1)
        finally:
            for one in loads:
                one.stop()
            await running

    asyncio.run(run())
    return [one.samples for one in loads]


def request(front, path, headers=None, body=None):
    """Send one GET, or a POST if there is a body; return the status and the body of the response."""
    with closing(http.client.HTTPConnection(front.address, front.port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET" if body is None else "POST", path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()


def failed(samples):
    return [sample for sample in samples if sample.failure is not None]
