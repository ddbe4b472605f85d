"""A server that notes what each check and request brings: source, SOCKS, PROXY header, TLS handshake and payload.

It recognises each layer by its first bytes, so one server suits every set of options.
"""

import asyncio
import re
import socket
import ssl
from contextlib import suppress
from typing import NamedTuple

REQUEST = "/request"
"""Clients ask for paths that begin like this. All else that arrives is a check."""

SLOW_S = 0.3

_PROXY_V2 = b"\r\n\r\n\x00\r\nQUIT\n"
_H2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_HTTP_1 = re.compile(rb"[A-Z]+ \S+ HTTP/1\.[01]\r\n")

_SHOWN_EXTENSIONS = {0: "sni", 10: "curves", 13: "sigalgs", 16: "alpn", 43: "versions"}
_VARYING_EXTENSIONS = {21, 41}
"""Padding, and the key of a resumed session."""


class Message(NamedTuple):
    """A check or request, with the layers of its connection."""

    layers: tuple[str, ...]
    payload: str

    @property
    def is_check(self):
        return REQUEST not in self.payload


class Recorder:
    """The server of one twin. `endpoints` has a name for each address and port at which it listens."""

    def __init__(self, case, endpoints, context):
        self.case, self.context, self._endpoints = case, context, endpoints
        self._listeners, self._connections = [], {}
        self.running = 0
        self.has_resumed_session = False
        """True once a check has resumed a TLS session. Requests mostly find an open connection."""
        self.forget()

    def forget(self):
        self.messages = set()
        self.has_reused_connection = False
        self.most_at_once = 0

    def start(self):
        for name, endpoint in self._endpoints.items():
            listener = socket.create_server(endpoint)
            listener.setblocking(False)
            asyncio.get_running_loop().add_reader(listener, self._accept, name, listener)
            self._listeners.append(listener)

    async def stop(self):
        """Refuse connections, and end those that are open."""
        for listener in self._listeners:
            asyncio.get_running_loop().remove_reader(listener)
            listener.close()
        self._listeners = []
        for connection in self._connections.values():
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        await asyncio.gather(*self._connections)

    def _accept(self, endpoint, listener):
        with suppress(BlockingIOError, ConnectionAbortedError):
            connection, (source, _) = listener.accept()
            connection.setblocking(False)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            task = asyncio.create_task(_Connection(self, endpoint, connection, source).serve())
            self._connections[task] = connection
            task.add_done_callback(self._connections.pop)


class _Connection:
    def __init__(self, recorder, endpoint, connection, source):
        self._recorder, self._endpoint, self._socket = recorder, endpoint, connection
        self._layers = [f"from {source} to {endpoint}"]
        self._buffer = b""
        self._tls = None
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._requests = 0

    async def serve(self):
        with self._socket, suppress(OSError, EOFError):
            await (self._serve_agent() if self._endpoint == "agent" else self._serve_layers())

    async def _serve_agent(self):
        self._note(await self._take_all() if "agent-send" in self._recorder.case.options else b"")
        self._write(b"up 50%\n")

    async def _serve_layers(self):
        self._write(self._recorder.case.greeting)
        if await self._begins(b"\x04\x01"):
            await self._take_through(b"\x00", after=8)
            self._layers.append("socks4")
            self._write(b"\x00\x5a" + bytes(6))
        if await self._begins(b"PROXY "):
            self._layers.append(b" ".join((await self._take_through(b"\r\n")).split()[:3]).decode())
        elif await self._begins(_PROXY_V2):
            head = await self._take(16)
            addresses_and_fields = await self._take(int.from_bytes(head[14:]))
            self._layers.append(f"PROXY v2 {head[12:14].hex()} {addresses_and_fields[12:].hex()}")
        if await self._begins(b"\x16\x03"):
            await self._shake_hands()
        if await self._begins(_H2_PREFACE):
            await self._serve_h2()
        elif await self._begins(b"\x01\x01"):
            await self._serve_fastcgi()
        else:
            await self._serve_text()

    # --- protocols ----------------------------------------------------------------------------------------------

    async def _shake_hands(self):
        head = await self._take(5)
        hello = await self._take(int.from_bytes(head[3:]))
        self._layers += _offers_of(hello)
        self._incoming.write(head + hello + self._buffer)
        self._buffer = b""
        self._tls = self._recorder.context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        try:
            await self._through_tls(self._tls.do_handshake)
        except ssl.SSLError as error:
            self._note(f"no handshake: {error.reason}".encode())
            raise
        client = (self._tls.getpeercert() or {}).get("subject")
        self._layers.append(f"{self._tls.version()}, client {client}")

    async def _serve_text(self):
        """Answer HTTP/1, and any other message with the reply of the case."""
        while True:
            await self._fill(1)
            if not _HTTP_1.match(self._buffer):
                self._note(await self._take_all())
                self._write(self._recorder.case.reply)
                continue
            head = await self._take_through(b"\r\n\r\n")
            self._note(head)
            if b"/slow" in head:
                await self._work()
            status = b"500 Error" if b"/error" in head else b"200 OK"
            self._write(b"HTTP/1.1 " + status + b"\r\ncontent-length: 2\r\n\r\nok")
            if b"connection: close" in head.lower():
                return

    async def _work(self):
        recorder = self._recorder
        recorder.running += 1
        recorder.most_at_once = max(recorder.most_at_once, recorder.running)
        await asyncio.sleep(SLOW_S)
        recorder.running -= 1

    async def _serve_h2(self):
        headers, settings, ping, ack = 1, 4, 6, 1
        await self._take(len(_H2_PREFACE))
        self._layers.append("h2")
        self._write(_h2_frame(settings, 0, bytes(4), b""))
        while True:
            head = await self._take(9)
            kind, flags, stream, payload = head[3], head[4], head[5:], await self._take(int.from_bytes(head[:3]))
            if kind in (settings, ping) and not flags & ack:
                self._write(_h2_frame(kind, ack, stream, payload if kind == ping else b""))
            elif kind == headers:
                self._note(payload)  # HAProxy does not compress the values
                end_of_headers_and_stream, status_200 = 5, b"\x88"
                self._write(_h2_frame(headers, end_of_headers_and_stream, stream, status_200))

    async def _serve_fastcgi(self):
        end, parameters, stdin, stdout = 3, 4, 5, 6
        self._layers.append("FastCGI")
        while True:
            head = await self._take(8)
            kind, request, content = head[1], head[2:4], await self._take(int.from_bytes(head[4:6]) + head[6])
            if kind == parameters and content:
                self._note(re.search(rb"REQUEST_URI([/a-z]*)", content)[1])
            elif kind == stdin and not content:
                for part, body in (
                    (stdout, b"Status: 200\r\ncontent-length: 2\r\n\r\nok"),
                    (stdout, b""),
                    (end, bytes(8)),
                ):
                    self._write(bytes((1, part)) + request + len(body).to_bytes(2) + bytes(2) + body)

    def _note(self, payload):
        message = Message(tuple(self._layers), payload.decode("latin-1"))
        self._recorder.messages.add(message)
        if message.is_check and self._tls and self._tls.session_reused:
            self._recorder.has_resumed_session = True
        self._requests += not message.is_check
        self._recorder.has_reused_connection |= self._requests > 1

    # --- bytes --------------------------------------------------------------------------------------------------

    async def _begins(self, start):
        while start.startswith(self._buffer) and self._buffer != start:
            await self._fill(len(self._buffer) + 1)
        return self._buffer.startswith(start)

    async def _take(self, count):
        await self._fill(count)
        taken, self._buffer = self._buffer[:count], self._buffer[count:]
        return taken

    async def _take_all(self):
        return await self._take(1) + await self._take(len(self._buffer))

    async def _take_through(self, end, after=0):
        while end not in self._buffer[after:]:
            await self._fill(len(self._buffer) + 1)
        return await self._take(self._buffer.index(end, after) + len(end))

    async def _fill(self, count):
        while len(self._buffer) < count:
            part = await (self._through_tls(lambda: self._tls.read(65536)) if self._tls else self._receive())
            if not part:
                raise EOFError
            self._buffer += part

    async def _through_tls(self, step):
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                pass
            finally:
                self._send(self._outgoing.read())
            if not (part := await self._receive()):
                raise EOFError
            self._incoming.write(part)

    def _write(self, data):
        if self._tls:
            self._tls.write(data)
            data = self._outgoing.read()
        self._send(data)

    def _send(self, data):
        if data:
            self._socket.sendall(data)  # each message fits into the socket's buffer

    async def _receive(self):
        return await asyncio.get_running_loop().sock_recv(self._socket, 65536)


def _h2_frame(kind, flags, stream, payload):
    return len(payload).to_bytes(3) + bytes((kind, flags)) + stream + payload


def _offers_of(hello):
    """Return what a ClientHello offers, without its random parts."""
    _, rest = _split(hello[38:], 1)
    ciphers, rest = _split(rest, 2)
    _, rest = _split(rest, 1)
    rest, _ = _split(rest, 2)
    extensions = {}
    while rest:
        kind = int.from_bytes(rest[:2])
        extensions[kind], rest = _split(rest[2:], 2)
    shown = [f"{name} {extensions[kind]}" for kind, name in _SHOWN_EXTENSIONS.items() if kind in extensions]
    kinds = sorted(extensions.keys() - _VARYING_EXTENSIONS)
    return [f"TLS {hello[4:6].hex()}", f"ciphers {ciphers.hex()}", f"extensions {kinds}", *shown]


def _split(data, size):
    """Return a field that begins with its length in `size` bytes, and what follows it."""
    end = size + int.from_bytes(data[:size])
    return data[size:end], data[end:]
