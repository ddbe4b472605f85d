"""`grpc_client.py TARGET [CA NAME]`: for each line of input, calls on one channel and prints who responded."""

import sys
from pathlib import Path

import grpc

target, *tls = sys.argv[1:]
options = [("grpc.enable_retries", 0)]
if tls:
    credentials = grpc.ssl_channel_credentials(Path(tls[0]).read_bytes())
    channel = grpc.secure_channel(target, credentials, [*options, ("grpc.ssl_target_name_override", tls[1])])
else:
    channel = grpc.insecure_channel(target, options)

for line in sys.stdin:
    received = []
    try:
        if line.strip() == "stream":
            received.extend(channel.stream_stream("/site/Echo")(iter([b"a", b"b"]), timeout=30))
        else:
            received.append(channel.unary_unary("/site/Who")(b"", timeout=30))
    except grpc.RpcError as error:
        received.append(f"{error.code().name} {error.details()!r}".encode())
    sys.stdout.write(b" ".join(received).decode() + "\n")
    sys.stdout.flush()
