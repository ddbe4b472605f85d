"""Receivers of rosterd's messages: a real SMTP server, and a web server for webhooks and heartbeats."""

import email
import email.policy
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from aiosmtpd.controller import Controller

from testbed.loopback import free_port

SECRET = "s3cr3t"  # noqa: S105  it is in each URL, so that a test can search for it


@dataclass
class Inbox:
    """Each message is its title, a line break and its body. Only a web server has the other fields."""

    url: str = ""
    messages: list[str] = field(default_factory=list)
    heartbeat_url: str = ""
    heartbeats: list[str] = field(default_factory=list)
    """The names of the balancers."""
    status: int | None = 200
    """Its response to a message; None for none at all."""
    attempts: int = 0
    delay_s: float = 0.0
    types: list[str] = field(default_factory=list)
    """Apprise's type of each message."""


@dataclass
class MailInbox(Inbox):
    refused: set[str] = field(default_factory=set)
    """The addresses that get 550."""
    recipients: list[str] = field(default_factory=list)
    """Those of each message."""


@contextmanager
def mail_server(address: str = "127.0.0.1", **options) -> Iterator[MailInbox]:
    """Run a mail server with these options of aiosmtpd."""
    port = free_port(address)
    inbox = MailInbox(f"mailto://{address}:{port}?from=rosterd@example.org&to={SECRET}@example.org")

    class Handler:
        async def handle_RCPT(self, _server, _session, envelope, recipient, _options) -> str:  # noqa: N802
            if recipient in inbox.refused:
                return "550 No such user"
            envelope.rcpt_tos.append(recipient)
            return "250 OK"

        async def handle_DATA(self, _server, _session, envelope) -> str:  # noqa: N802  aiosmtpd's name
            inbox.recipients.append(",".join(envelope.rcpt_tos))
            mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
            inbox.messages.append(f"{mail['Subject']}\n{mail.get_body(('plain',)).get_content()}")
            return "250 OK"

    server = Controller(Handler(), address, port, ready_timeout=30, server_hostname="mail", **options)
    server.start()
    try:
        yield inbox
    finally:
        server.stop()


@contextmanager
def webhook(address: str = "127.0.0.1") -> Iterator[Inbox]:
    """Run a web server that quotes the request's path in each response, as many do in an error."""
    inbox, closing = Inbox(), threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            inbox.heartbeats.append(self.path.rpartition("/")[2])
            self._respond(200)

        def do_POST(self) -> None:
            sent, status = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), inbox.status
            inbox.attempts += 1
            if status is None:
                closing.wait()
                return
            if status == 200:
                inbox.types.append(sent["type"])
                inbox.messages.append(f"{sent['title']}\n{sent['message']}")
            closing.wait(inbox.delay_s)
            self._respond(status)

        def _respond(self, status: int) -> None:
            self.wfile.write(f"HTTP/1.0 {status} {self.path}\r\n\r\n{self.path}".encode())

    with ThreadingHTTPServer((address, 0), Handler) as server:
        inbox.url = f"json://{address}:{server.server_port}/{SECRET}?rto=60"
        inbox.heartbeat_url = f"http://{address}:{server.server_port}/{SECRET}/{{balancer}}"
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield inbox
        finally:
            closing.set()
            server.shutdown()
