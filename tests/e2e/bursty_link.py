"""A ProxyCommand of ssh, `bursty_link.py HOST PORT`, which delivers the host's data only every 0.7 s."""

import os
import select
import socket
import sys
import time

PERIOD_S = 0.7

with socket.create_connection((sys.argv[1], int(sys.argv[2]))) as host:
    held, due_at, is_open = b"", time.monotonic(), True
    while is_open:
        for source in select.select([0, host.fileno()], [], [], max(due_at - time.monotonic(), 0))[0]:
            data = os.read(source, 2**20)
            is_open = is_open and bool(data)
            if source == 0:
                host.sendall(data)
            else:
                held += data
        if time.monotonic() >= due_at or not is_open:
            sys.stdout.buffer.write(held)
            sys.stdout.buffer.flush()
            held, due_at = b"", time.monotonic() + PERIOD_S
