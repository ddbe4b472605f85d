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

# It also returns from an outage while no registrar runs.
if [ -s /run/node/seeds ]; then
    # shellcheck disable=SC2046 # each seed is a word
    SERF_RPC_AUTH_FILE=/run/node/rpc_auth sh "${0%/*}/../../rejoin.sh" $(cat /run/node/seeds) >/dev/null 2>&1 &
fi
exec serf agent -config-file=/run/node/serf.json
