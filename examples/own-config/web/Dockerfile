# A stand-in for your web server, which answers with its host name. It has Debian's Serf, and nothing of rosterd.
FROM debian:trixie-slim
RUN apt-get update -qq && apt-get install -qq --no-install-recommends busybox serf >/dev/null
COPY agent.json start.sh /etc/serf/
ENTRYPOINT ["sh", "/etc/serf/start.sh"]
