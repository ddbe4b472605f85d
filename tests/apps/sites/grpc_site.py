"""`grpc_site.py ADDRESS PORT [PEM CA]`: responds with its address. With the files, clients need a certificate."""

import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

address, port, *files = sys.argv[1:]


def who(_request, _context):
    time.sleep(0.01)
    return address.encode()


def echo(requests, context):
    yield from requests
    context.abort(grpc.StatusCode.NOT_FOUND, "the end")


server = grpc.server(ThreadPoolExecutor(8))
methods = {"Who": grpc.unary_unary_rpc_method_handler(who), "Echo": grpc.stream_stream_rpc_method_handler(echo)}
server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("site", methods)])
if files:
    pem, ca = (Path(name).read_bytes() for name in files)
    credentials = grpc.ssl_server_credentials([(pem, pem)], ca, require_client_auth=True)
    server.add_secure_port(f"{address}:{port}", credentials)
else:
    server.add_insecure_port(f"{address}:{port}")
server.start()
signal.signal(signal.SIGTERM, lambda *_: server.stop(5))
server.wait_for_termination()
