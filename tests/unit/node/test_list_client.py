"""What a balancer makes of a host's response. tests/integration/test_host_lists.py has the real server."""

import pytest

from rosterd_node.hosts.list_client import parse_response
from rosterd_node.hosts.listing import ListError


@pytest.mark.parametrize(
    ("received", "expected"),
    [
        (b'HTTP/1.1 200 OK\r\nETag: "new"\r\nContent-Length: 2\r\n\r\n{}', (b"{}", '"new"')),
        (b'HTTP/1.0 200 OK\r\nEtag: "new"\r\n\r\n{}', (b"{}", '"new"')),
        (b'HTTP/1.1 200 OK\r\nETag: "a\rb: c"\r\n\r\n{}', (b"{}", "")),
        (b"HTTP/1.1 304 Not Modified\r\n\r\n", (b"", '"old"')),
    ],
)
def test_response_has_the_list_and_a_tag_that_fits_into_a_request(received, expected):
    assert parse_response(received, '"old"') == expected


@pytest.mark.parametrize(
    "received",
    [
        b"",
        b"{}",
        b"HTTP/1.1 200 OK\r\nETag",
        b"HTTP/1.1 200 OK\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nno size\r\n",
        b"HTTP/1.1 304 Not Modified\r\n\r\n",
        b"HTTP/1.1 503 Service Unavailable\r\n\r\n{}",
        pytest.param(b"HTTP/1.1 200 " + b"x" * 70_000 + b"\r\n\r\n{}", id="long head"),
    ],
)
def test_first_response_without_a_list_is_an_error(received):
    with pytest.raises(ListError):
        parse_response(received, "")
