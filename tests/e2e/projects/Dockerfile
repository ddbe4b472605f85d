# Stand-ins for the public images of Python with Django, and of Postgres.

FROM debian:trixie-slim AS django
RUN apt-get update -qq && apt-get install -qq --no-install-recommends python3-django gunicorn python3-psycopg2 python3-whitenoise >/dev/null

FROM debian:trixie-slim AS postgres
RUN apt-get update -qq && apt-get install -qq --no-install-recommends postgresql-17 >/dev/null \
 && rm -rf /usr/lib/*/libLLVM* /usr/lib/*/libz3* /usr/share/doc /usr/share/locale /var/lib/apt/lists /var/cache/apt \
 && install -d -o postgres -m 700 /var/lib/postgresql/data
ENV PATH=/usr/lib/postgresql/17/bin:$PATH PGDATA=/var/lib/postgresql/data
USER postgres
VOLUME /var/lib/postgresql/data
EXPOSE 5432
STOPSIGNAL SIGINT
CMD [ -e $PGDATA/PG_VERSION ] || { echo "$POSTGRES_PASSWORD" | initdb -N -E UTF8 --pwfile /dev/stdin && echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf; } \
 && exec postgres -h '*' -c jit=off
