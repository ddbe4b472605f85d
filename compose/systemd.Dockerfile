# A machine in a container: systemd is the first process, and runs the Debian packages of rosterd.
#
#   make deb
#   docker build -t rosterd-systemd -f compose/systemd.Dockerfile dist
#
# docs/setups/images.md says which rights such a container needs. Those of compose/Dockerfile need none.
FROM debian:trixie-slim
COPY rosterd_*.deb rosterd-node_*.deb /packages/
RUN apt-get update -qq \
 && DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends systemd-sysv /packages/*.deb >/dev/null \
 && rm -rf /packages /var/lib/apt/lists/* /var/cache/apt/*
# By this signal systemd stops all services and ends.
STOPSIGNAL SIGRTMIN+3
CMD ["/sbin/init"]
