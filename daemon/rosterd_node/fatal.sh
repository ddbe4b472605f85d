# shellcheck shell=sh
# Ends the container when supervisord has given up on a program, so that the engine starts it anew.
#
# An event listener of supervisord: for each program in state FATAL it sends SIGTERM to its parent, supervisord, which
# stops the others in order. It sends READY, gets a header line and a payload, and answers with a result. Source:
# supervisord's manual, "Event Listeners and Event Notifications".
#
# A program that has failed on a full disk gets another round of tries instead, also if there is room by now. The engine
# could not start the container on that disk, and the other programs, HAProxy among them, go on serving.
excused=

excuse_if_disk_is_full() {
    full=$("${NODE_PYTHON:-python3}" -m rosterd_node.disk "$NODE_RUN" "$NODE_STATE" "$NODE_SPOOL" 2>/dev/null)
    if [ -n "$full" ]; then
        echo "fatal: $program has failed, and the disk of $full is full" >&2
        is_excused || excused="$excused<$program>"
    fi
}

is_excused() {
    case $excused in *"<$program>"*) return 0 ;; esac
    return 1
}

try_again_or_end() {
    if is_excused; then
        excused=${excused%%"<$program>"*}${excused#*"<$program>"}
        excuse_if_disk_is_full # for the next round
        printf '[supervisorctl]\nserverurl=unix://%s/supervisor.sock\n' "$NODE_RUN" |
            supervisorctl --configuration=/dev/stdin start "$program" >&2 &
    else
        echo "fatal: $program cannot run; the container ends" >&2
        kill "$PPID"
    fi
}

while echo READY && read -r header; do
    payload=$(/usr/bin/head -c "${header##*len:}")
    program=${payload#processname:}
    program=${program%% *}
    case $header in
        *' eventname:PROCESS_STATE_BACKOFF '*) excuse_if_disk_is_full ;;
        *' eventname:PROCESS_STATE_FATAL '*) try_again_or_end ;;
    esac
    printf 'RESULT 2\nOK'
done
