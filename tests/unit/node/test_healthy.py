"""The health check's own HTTP client, with responses that no usual server gives."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from rosterd_node.healthy import problem_with
from testbed.polling import WITHIN_S


@pytest.mark.parametrize(
    ("response", "problem"),
    [
        (b"HTTP/1.1 200\r\nServer: x\r\n\r\n", ""),
        (b"HTTP/1.0 302 200\r\n\r\n", "status 302"),
        (b"", "closed without a response"),
        (b"HTTP/1.1 OK", "the response is not HTTP: b'HTTP/1.1 OK'"),
        (b"SMTP 200", "the response is not HTTP: b'SMTP 200'"),
    ],
)
def test_only_a_status_line_with_200_is_healthy(response: bytes, problem: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rosterd_node.healthy.ANSWER_S", WITHIN_S)
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as threads:
        server.settimeout(WITHIN_S)
        authority = f"127.0.0.1:{server.getsockname()[1]}"
        check = threads.submit(problem_with, f"http://{authority}/readyz")
        with server.accept()[0] as connection:
            assert connection.recv(1024).decode() == f"GET /readyz HTTP/1.1\r\nHost: {authority}\r\n\r\n"
            connection.sendall(response)
        assert check.result().removeprefix(f"http://{authority}/readyz: ") == problem
