"""An engine that fails. tests/e2e/test_hosts.py has the reader with a real one."""

import socketserver
import threading

import pytest

from rosterd_node.registrar.docker_reader import DockerReader
from rosterd_node.registrar.engine import Engine

OK = b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n"
CHUNKED = b"HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
NOT_FOUND = b"HTTP/1.1 404 Not Found\r\n\r\n"


@pytest.fixture
def reader_of(tmp_path_factory):
    """Return a function that makes the reader of an engine with these responses."""
    path, responses = tmp_path_factory.mktemp("engine") / "sock", [OK + b'{"ApiVersion": "1.41"}']

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            while self.rfile.readline().strip():
                pass
            self.wfile.write(responses.pop(0))

    def make(*following):
        responses.extend(following)
        return DockerReader(f"unix://{path}")

    with socketserver.UnixStreamServer(str(path), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield make
        server.shutdown()


@pytest.mark.parametrize("response", [b"", b"nonsense\r\n", OK + b"{", CHUNKED + b"9\r\n{", b"HTTP/1.1 500 No\r\n\r\n"])
def test_failure_is_not_taken_for_a_container_that_is_gone(reader_of, response):
    with pytest.raises(OSError, match=r"incomplete or invalid|returned 500"):
        Engine(reader_of(response)).exposed_ports("shop")


def test_container_or_image_may_be_gone(reader_of):
    container = OK + b'{"Image": "old", "Config": {"ExposedPorts": {"80/tcp": {}}}}'
    engine = Engine(reader_of(NOT_FOUND, container, NOT_FOUND))
    assert engine.exposed_ports("gone") == ()
    assert engine.exposed_ports("shop") == (80,)


def test_events_span_chunks_and_end_with_the_engine(reader_of):
    reader = reader_of(CHUNKED + b'5\r\n{"a":\r\n6\r\n1}\n{}\n\r\n')
    assert list(reader.events({})) == [{"a": 1}, {}]


def test_engine_on_another_machine_is_refused():
    with pytest.raises(OSError, match="DOCKER_HOST"):
        DockerReader("tcp://127.0.0.1:1")
