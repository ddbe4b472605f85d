# shellcheck shell=sh
# The first process of an agent's container, which shares the network namespace of an application's container.
# Its files come as an archive on standard input.
tar --extract --touch --directory=/run/node || exit

# Docker removes the namespace's interfaces when the application's container stops. The agent then ends by itself,
# also while no registrar runs. A second SIGTERM cuts short its attempt to leave.
(
    while { read -r _header && read -r _route; } </proc/net/route; do sleep 1; done
    while kill 1; do sleep 0.1; done
) &
exec serf agent -config-file=/run/node/serf.json
