#!/bin/sh
# Keeps a node in its cluster: `rejoin.sh SEED...` has the local Serf agent join each SEED (host or host:port) that is
# no alive member. A balancer always does so, and any other node while it sees no balancer.
#
# Serf's own retry_join ends at its first success, and Serf stops looking for a failed member after reconnect_timeout.
# This script ends with the process that started it. It reads SERF_ROLE, SERF_RPC_ADDRESS and SERF_RPC_AUTH_FILE.
# After a restart, serf_agent.py adds FORMER_MEMBERS or FORMER_NAME.
set -fu

FIRST_PAUSE_S=2
LONGEST_PAUSE_S=15

call_agent() {
    key=${SERF_RPC_AUTH:-}
    # Editors on Windows add a byte order mark and a carriage return.
    [ -z "${SERF_RPC_AUTH_FILE:-}" ] || key=$(LC_ALL=C sed 's/^\xef\xbb\xbf//; s/^\s*//; s/\s*$//' "$SERF_RPC_AUTH_FILE")
    SERF_RPC_AUTH=$key SERF_RPC_ADDR=${SERF_RPC_ADDRESS:-127.0.0.1:7373} timeout --foreground 30 serf "$@"
}

endpoints_of() { # SEED: prints its present addresses as `serf members` does
    case $1 in
        *\]:*) host=${1%:*} port=${1##*:} ;;
        *:*:*) host=$1 port=7946 ;; # IPv6 without a port
        *:*) host=${1%:*} port=${1##*:} ;;
        *) host=$1 port=7946 ;;
    esac
    host=${host#\[}
    host=${host%\]}
    addresses=$(getent ahosts "$host" | sed -n 's/ .*STREAM.*//p')
    for address in ${addresses:-$host}; do
        case $address in
            *:*) echo "[$address]:$port" ;;
            *) echo "$address:$port" ;;
        esac
    done
}

needs_seeds() {
    [ "${SERF_ROLE:-}" != balancer ] || return 0
    balancers=$(call_agent members -status=alive -tag role=balancer) && [ -z "$balancers" ]
}

join_missing() { # SEED...: succeeds if there was nothing to try
    alive=$(call_agent members -status=alive) || return 0
    has_tried=0
    for seed; do
        for endpoint in $(endpoints_of "$seed"); do
            case $alive in *" $endpoint "*) continue ;; esac
            has_tried=1
            # The first success often brings in the rest.
            if call_agent join -- "$endpoint"; then alive=$(call_agent members -status=alive); fi
        done
    done
    return "$has_tried"
}

pause() { # SECONDS: fails as soon as the parent has ended
    timeout --foreground "$1" tail -f --pid="$PPID" /dev/null
    [ $? = 124 ]
}

join_former_members() { # until the agent has company
    while pause "$FIRST_PAUSE_S"; do
        for endpoint in $FORMER_MEMBERS; do
            [ "$(call_agent members -status=alive | wc -l)" -le 1 ] || return 0
            call_agent join -- "$endpoint"
        done
        pause "$LONGEST_PAUSE_S" || return 0
    done
}

# Serf dials a failed member only by chance, every 30 s. Until the failure it probes it every second.
join_probers_of_former_name() { # for the 30 s that a call may take
    until call_agent members; do pause 0.5 || return 0; done
    call_agent monitor -log-level=warn | while read -r line; do
        case $line in
            *"Got ping for unexpected node '$FORMER_NAME' from="*) call_agent join -- "${line##*from=}" ;;
        esac
    done
}

if [ -n "${FORMER_MEMBERS:-}" ]; then
    join_former_members &
elif [ -n "${FORMER_NAME:-}" ]; then
    join_probers_of_former_name &
elif [ $# = 0 ]; then
    echo 'usage: rosterd-rejoin SEED...: name the gossip address of at least one balancer' >&2
    exit 2
fi

pause_s=$LONGEST_PAUSE_S
backoff_s=$FIRST_PAUSE_S
while pause "$pause_s"; do
    if needs_seeds && ! join_missing "$@"; then
        pause_s=$backoff_s
        backoff_s=$((2 * backoff_s < LONGEST_PAUSE_S ? 2 * backoff_s : LONGEST_PAUSE_S))
    else
        pause_s=$LONGEST_PAUSE_S
        backoff_s=$FIRST_PAUSE_S
    fi
done
