# shellcheck shell=bash
# `bash json-output.sh COMMAND...`: becomes HAProxy, and makes an event of each line of its output that is not JSON.
as_json='(fromjson? | objects) // {time: now | todate, level: "info", event: "haproxy.logged", message: .}'

# jq runs as an orphan, since HAProxy waits for all of its children when it stops.
exec > >(jq --raw-input --compact-output --unbuffered "$as_json" <&0 &)
wait $!
exec "$@"
