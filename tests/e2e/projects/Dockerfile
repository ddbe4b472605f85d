# Stand-ins for the public images of Python with Django, of Postgres, of nginx and of PHP.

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

FROM debian:trixie-slim AS nginx-and-php
RUN apt-get update -qq && apt-get install -qq --no-install-recommends nginx php8.4-fpm systemd-standalone-tmpfiles >/dev/null \
 && rm -rf /etc/nginx/sites-enabled/default /usr/share/doc /var/lib/apt/lists /var/cache/apt \
 && printf '[global]\nerror_log = /proc/self/fd/2\n[www]\nuser = www-data\nlisten = 9000\npm = static\npm.max_children = 4\n' >/etc/php-fpm.conf
STOPSIGNAL SIGQUIT

FROM nginx-and-php AS nginx
EXPOSE 80
CMD ["nginx", "-g", "daemon off; error_log stderr;"]

FROM nginx-and-php AS php
EXPOSE 9000
CMD ["php-fpm8.4", "--nodaemonize", "--fpm-config", "/etc/php-fpm.conf"]
