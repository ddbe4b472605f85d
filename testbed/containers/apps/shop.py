"""A FastAPI application."""

import asyncio
import os
import socket

from fastapi import FastAPI, Response

VERSION = os.environ["VERSION"]
app = FastAPI()


@app.get("/")
@app.post("/")
async def index():
    await asyncio.sleep(0.02)
    return Response(f"{VERSION} {socket.gethostname()}", 500 if VERSION == "broken" else 200)
