# Stand-ins for the public images of Python with Django, of Postgres, of nginx and of PHP.

# Each deploy to another host saves the whole image, so every needless file costs time. Most are translations.
FROM debian:trixie-slim AS django
RUN apt-get update -qq && apt-get install -qq --no-install-recommends python3-django gunicorn python3-psycopg2 python3-whitenoise >/dev/null \
 && rm -rf /usr/share/doc /var/lib/apt/lists /var/cache/apt \
 && find /usr/lib/python3/dist-packages/django -type d -path '*/locale/*' -prune ! -name en ! -name __pycache__ -exec rm -r {} +

# The server is only unpacked. Its installation would bring LLVM, Perl and a database of its own.
FROM debian:trixie-slim AS postgres
RUN apt-get update -qq && apt-get install -qq --no-install-recommends libicu76 libpq5 libreadline8t64 libxml2 tzdata >/dev/null \
 && cd /tmp && apt-get download -qq postgresql-17 postgresql-client-17 \
 && dpkg --extract postgresql-17_*.deb / && dpkg --extract postgresql-client-17_*.deb / \
 && rm -rf *.deb /usr/lib/postgresql/17/lib/bitcode /usr/share/doc /usr/share/locale /var/lib/apt/lists /var/cache/apt \
 && useradd --system --user-group --home-dir /var/lib/postgresql postgres \
 && install -d -o postgres /run/postgresql /var/lib/postgresql \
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
