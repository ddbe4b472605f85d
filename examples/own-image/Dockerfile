FROM debian:trixie-slim
RUN apt-get update -qq && apt-get install -qq --no-install-recommends ca-certificates haproxy jq libffi8 libsqlite3-0 serf >/dev/null
COPY wheels /tmp/wheels
RUN mv /tmp/wheels/python /opt/python && /opt/python/bin/python3 -m venv /opt/venv
RUN /opt/venv/bin/pip install --require-hashes --only-binary :all: --find-links /tmp/wheels -r /tmp/wheels/balancer.lock
RUN /opt/venv/bin/pip install --no-deps --no-index --no-build-isolation /tmp/wheels/rosterd-[0-9]*.whl
RUN useradd --system --uid 900 --user-group rosterd \
 && install -d -o rosterd -g rosterd -m 750 /run/rosterd /var/lib/rosterd /var/log/rosterd \
 && mkdir /etc/rosterd && cd /opt/venv/share/rosterd && cp -r rosterd.toml haproxy.cfg.j2 errors /etc/rosterd/
COPY json-output.sh supervisord.conf /etc/
ENV PATH=/opt/venv/bin:$PATH \
    NODE_SUPERVISORD=/opt/venv/bin/supervisord \
    NODE_RUN=/run/rosterd NODE_SPOOL=/run/rosterd/spool NODE_STATE=/var/lib/rosterd NODE_LOGS=/var/log/rosterd \
    SERF_ROLE=balancer \
    SERF_ENCRYPT_KEY_FILE=/var/lib/rosterd/encrypt_key \
    SERF_SNAPSHOT_FILE=/var/lib/rosterd/serf.snapshot \
    DEFAULT_ROSTERD_POLICY__STABLE_ADDRESSES=false \
    ROSTERD_PROXY__SYSLOG_SOCKET="" \
    ROSTERD_PROXY__STDERR_FILE=/var/log/rosterd/haproxy.log
USER rosterd
# Without this line, Docker takes any signal for a stop, and no longer restarts the container after a crash.
STOPSIGNAL SIGTERM
# It disables the stored servers, whose addresses other containers may have by now, and becomes supervisord.
CMD ["python", "-m", "rosterd_node.container", "/etc/supervisord.conf"]
