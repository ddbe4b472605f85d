"""A plain ASGI application."""

import asyncio
import os
import socket

VERSION = os.environ["VERSION"]


async def app(scope, receive, send):
    if scope["type"] == "lifespan":
        return
    while (await receive()).get("more_body"):
        pass
    await asyncio.sleep(0.02)
    body = f"{VERSION} {socket.gethostname()}".encode()
    status = 500 if VERSION == "broken" else 200
    await send({"type": "http.response.start", "status": status, "headers": [(b"content-length", b"%d" % len(body))]})
    await send({"type": "http.response.body", "body": body})
