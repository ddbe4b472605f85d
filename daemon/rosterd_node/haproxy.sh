# shellcheck shell=sh
# `sh haproxy.sh COMMAND...`: becomes HAProxy under supervisord, and leaves a timer that bounds its graceful stop.
#
# supervisord stops HAProxy with SIGUSR1 to the process group: HAProxy closes its ports, and ends after its last
# connection. That may take an hour, so the same signal starts the timer. A signal to HAProxy alone does not.
haproxy=$$
stop_within_s=32
offer=$NODE_STATE/handover.sock

stop_timer() {
    trap : USR1
    tail -f --pid=$haproxy /dev/null # until the signal, or the end of HAProxy
    if [ "$HAPROXY_CLOSE_IDLE" = true ]; then
        "$NODE_PYTHON" -m rosterd_node.close_idle $haproxy "$NODE_RUN/master.sock" &
    fi
    timeout $stop_within_s tail -f --pid=$haproxy /dev/null || kill $haproxy
}

# supervisord may restart HAProxy in the moment before a retired container ends.
[ ! -e "$NODE_RUN/retired" ] || exit 1

# The subshell makes the timer an orphan. HAProxy would otherwise have a child that it does not know.
(stop_timer >/dev/null 2>&1 &)

# In an upgrade, the old container offers its listening sockets. A power cut may have left the file of an offer.
if [ -S "$offer" ] && "$NODE_PYTHON" -m rosterd_node.handover is_offered 2>/dev/null; then
    "$NODE_PYTHON" -m rosterd.proxy.takeover "$NODE_STATE/haproxy.cfg" "$offer" || exit
    exec "$@" -x "$offer"
fi
exec "$@"
