"""What `cat` prints of a container's sockets. The lines are added to `IDLE`."""

IDLE = """\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0B00007F:A3C1 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 713342
Num       RefCount Protocol Flags    Type St Inode Path
000000007e36cac2: 00000003 00000000 00000000 0001 03 714326
"""
ON_PORT = "   1: 00000000:2328 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 713343"
ON_SOCKET = "0000000023461554: 00000002 00000000 00010000 0001 01 715367 /run/php.sock"
