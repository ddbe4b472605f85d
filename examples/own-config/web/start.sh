# shellcheck shell=sh
# Starts the web server, and then the Serf agent, or the container's command if it has one.
set -eu
hostname >/srv/index.html
busybox httpd -p 3000 -h /srv
[ $# = 0 ] || exec "$@"

# The agent updates these two files, so a restart keeps a drain and a rotated key.
umask 077
mkdir -p /var/lib/serf
cd /var/lib/serf
[ -e tags.json ] || echo '{"role": "web"}' >tags.json
if [ -n "${GOSSIP_KEY:-}" ]; then
    [ -e keyring ] || echo "[\"$GOSSIP_KEY\"]" >keyring
    set -- -keyring-file=/var/lib/serf/keyring
fi
exec serf agent -config-file=/etc/serf/agent.json "$@"
