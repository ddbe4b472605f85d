# A stand-in for an older major version of Postgres, from the Debian release before. Only the upgrade's test builds it.

FROM debian:trixie-slim
RUN find /etc/apt -name '*.list' -o -name '*.sources' | while read -r file; do \
      sed s/trixie/bookworm/g "$file" >"/tmp/bookworm-${file##*/}"; done \
 && mv /tmp/bookworm-* /etc/apt/sources.list.d/ \
 && apt-get update -qq && apt-get install -qq --no-install-recommends postgresql-15 >/dev/null \
 && rm -rf /usr/lib/*/libLLVM* /usr/lib/*/libz3* /usr/share/doc /usr/share/locale /var/lib/apt/lists /var/cache/apt \
 && install -d -o postgres -m 700 /var/lib/postgresql/data
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data
USER postgres
VOLUME /var/lib/postgresql/data
EXPOSE 5432
STOPSIGNAL SIGINT
CMD [ -e $PGDATA/PG_VERSION ] || { echo "$POSTGRES_PASSWORD" | initdb -N -E UTF8 --pwfile /dev/stdin && echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf; } \
 && exec postgres -h '*' -c jit=off
