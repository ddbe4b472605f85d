"""An ASGI application that serves `/`, and fails the part FAILS of all other requests."""

import asyncio
import os
import random
import socket

VERSION, FAILS = os.environ["VERSION"], float(os.environ["FAILS"])


async def app(scope, receive, send):
    if scope["type"] == "lifespan":
        return
    while (await receive()).get("more_body"):
        pass
    await asyncio.sleep(0.02)
    status = 200 if scope["path"] == "/" or random.random() >= FAILS else 500  # noqa: S311  no secret
    body = f"{VERSION} {socket.gethostname()}".encode()
    await send({"type": "http.response.start", "status": status, "headers": [(b"content-length", b"%d" % len(body))]})
    await send({"type": "http.response.body", "body": body})
