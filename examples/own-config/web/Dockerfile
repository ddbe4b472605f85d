# A stand-in for your web server, which answers with its host name. It has Debian's Serf, and nothing of rosterd.
FROM debian:trixie-slim
RUN apt-get update -qq && apt-get install -qq --no-install-recommends busybox serf >/dev/null
ENTRYPOINT ["sh", "-c", "hostname >/srv/index.html && busybox httpd -p 3000 -h /srv && exec \"$@\"", "sh"]
