# Applications that know nothing of rosterd. Each listens on port 8000, stops gracefully, and names its VERSION and its
# container in each response. The version `broken` answers 500.

FROM rosterd-webapp AS python
USER root
RUN mkdir /libraries && ldd /usr/bin/python3.13 /usr/lib/python3.13/lib-dynload/*.so \
    | grep -o '/lib[^ :]* ' | sort -u | xargs cp --parents --dereference --target-directory /libraries

FROM scratch AS no-shell
COPY --from=python /libraries /
COPY --from=python /usr/lib/python3.13 /usr/lib/python3.13/
COPY --from=python /usr/bin/python3.13 /usr/bin/
COPY --from=python /opt/venv/lib/python3.15/site-packages /app/
COPY plain.py /app/
WORKDIR /app
CMD ["/usr/bin/python3.13", "-m", "uvicorn", "plain:app", "--host", "0.0.0.0", "--no-access-log"]

FROM debian:trixie-slim AS fastapi
RUN apt-get update -qq && apt-get install -qq --no-install-recommends python3-fastapi python3-uvicorn >/dev/null
COPY shop.py .
CMD ["python3", "-m", "uvicorn", "shop:app", "--host", "0.0.0.0", "--no-access-log"]

FROM debian:trixie-slim AS node
RUN apt-get update -qq && apt-get install -qq --no-install-recommends nodejs >/dev/null
COPY server.js .
CMD ["node", "server.js"]
