"""The commands that the documentation shows: each is run by a test, or stands here with the reason why not.

A command is a line of a code block with the language `sh` (or several, each ended by a backslash). Rules:

- `FLOWS` lists the pages that are run, one after the other in one shell, on a cluster of their own, each command in its
  order. `tests/examples/test_documented_commands.py` does it.
- What a flow cannot run is in `NOT_RUN` with the reason. A command that is in neither fails `tests/tree/test_docs.py`,
  and so does an entry here that no page shows any more.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Final

from testbed.markdown import Block, Page

TREE: Final = Path(__file__).resolve().parents[2]
SHELL: Final = "sh"
LANGUAGES: Final = frozenset({SHELL, "dockerfile", "text", "jinja", "toml", "yaml", "ini", "json", "diff", "mermaid"})
"""What a code block may be; only those of the shell are commands."""


class Start(Enum):
    """What exists before the first command of a flow."""

    NOTHING = "a clone in which `make setup` has run"
    CLUSTER = "the same, with the demo's cluster up"
    INSTALLED = "the same, in which `rosterd` connects to that cluster's balancer, and /etc/rosterd is its folder"


@dataclass(frozen=True, slots=True)
class Flow:
    """Pages whose commands are run one after the other."""

    start: Start
    pages: tuple[str, ...]


_PORTED: Final = ("database", "redis", "apiserver", "edge")
_LOCKED: Final = (
    "pip install --require-hashes --only-binary :all: -r requirements/balancer.lock -r requirements/build.lock"
)
_EXAMPLES: Final = ("web", "hosts", "canary", "sticky", "tls", "tcp", "lab", *_PORTED)

FLOWS: Final[Mapping[str, Flow]] = {
    "start": Flow(Start.NOTHING, ("docs/project/demo.md",)),
    "lab": Flow(Start.NOTHING, ("docs/project/lab.md",)),
    "template": Flow(Start.INSTALLED, ("docs/reference/templates.md",)),
    "tasks": Flow(Start.INSTALLED, ("docs/setups/rolling.md", "docs/setups/debian.md")),
    "examples": Flow(
        Start.NOTHING, ("examples/README.md", *(f"examples/{example}/README.md" for example in _EXAMPLES))
    ),
}

TUTORIAL: Final = "docs/guide/tutorial.md"
"""It is in no flow: tests/e2e/test_own_config.py runs all of its commands on a Docker host."""
RUNNING: Final = "docs/setups/running.md"
"""Nor is this page, whose commands tests/e2e/test_running.py runs."""

NOT_RUN: Final[Mapping[str, tuple[str, ...]]] = {
    "takes minutes, and is a test of its own: CI runs it, or tests/examples/test_demo.py a part of it": (
        "make demo",
        "make demo DEMO=local",
        "make test",
    ),
    "signs in on other machines; tests/scenarios/test_drain.py rolls with another command": (
        "rosterd roll --dry-run -- ssh {} sudo systemctl restart app",
        "rosterd roll -- ssh {} sudo systemctl restart app",
    ),
    "takes half an hour; tests/bench/test_smoke.py runs a short one": (
        "make bench",
        "make bench SCENARIO=services,lists BENCH_RELEASE=a6818b60",
    ),
    "takes half an hour; tests/faults/test_soak.py runs a short one": ("make soak MINUTES=30",),
    "needs a container engine; tests/e2e does the same with one": (
        "make deb",
        "docker build -t rosterd-systemd -f compose/systemd.Dockerfile dist",
        (
            "docker run -d --name lb1 --hostname lb1 --cgroupns=host -v /sys/fs/cgroup:/sys/fs/cgroup --tmpfs /run "
            "--tmpfs /run/lock --tmpfs /tmp --cap-add SYS_ADMIN --cap-add SYS_PTRACE --security-opt seccomp=unconfined "
            "--security-opt apparmor=unconfined rosterd-systemd"
        ),
        "docker exec lb1 rosterd init",
        "docker build -t my-shop my-shop",
        "docker run -d --network compose_nodes --network-alias cluster -v compose_keys:/var/lib/cluster:ro my-shop",
        "docker compose -f compose/compose.yaml up -d --scale webapp=3",
        "docker compose -f compose/compose.yaml exec ha rosterd status",
        "docker compose -f compose/compose.yaml up -d ha2",
        "docker compose -f compose/compose.yaml exec ha rosterd keys rotate --keyring /run/node/keyring",
        (
            "docker compose -f compose/compose.yaml exec -T ha cat /run/node/keyring | "
            "docker compose -f compose/compose.yaml run --rm -T keys replace"
        ),
        """curl -H 'Content-Type: application/json' -d '{"delay": 250}' http://localhost/delay""",
        "docker compose -f compose/compose.yaml --profile ha2 down --volumes",
        "make images",
        "mkdir -p ~/shop/rosterd && cp examples/compose/compose.yaml compose/rosterd-deploy ~/shop && cd ~/shop",
        "docker compose exec balancer rosterd status",
        "./rosterd-deploy app",
        "./rosterd-deploy --rollback app",
        (
            "docker compose exec balancer sh -c 'rosterd keys rotate --keyring /run/node/keyring && "
            "python3 -m haproxy.node.keys replace </run/node/keyring'"
        ),
    ),
    "needs a container engine; tests/e2e/test_own_config.py has one": (
        'echo "GOSSIP_KEY=$(docker run --rm rosterd-balancer serf keygen)" >.env',
        "docker compose run --rm balancer rosterd check",
        "docker compose up -d --scale web=3",
        "cp -r examples/own-config ~/rosterd-example && cd ~/rosterd-example",
        "curl -fs --retry 30 --retry-delay 1 --retry-all-errors http://localhost/",
        "make dist",
        "python3 compose/own_python.py examples/own-image/wheels/python",
        "install -Dt examples/own-image/wheels dist/rosterd-*.whl requirements/balancer.lock",
        "docker build -t my-balancer examples/own-image",
    ),
    "needs Docker hosts and web machines; tests/e2e/test_running.py has them": (
        "install -d -m 700 /var/lib/serf",
        """echo '["KEY"]' >/var/lib/serf/keyring""",
        """echo '{"role": "web"}' >/var/lib/serf/tags.json""",
        "systemctl restart serf",
    ),
    "needs a container engine, ports 80 and 443, and the reader's images": (
        "docker compose up -d",
        "curl -fsS --retry 10 --retry-all-errors http://localhost/",
    ),
    "needs two container engines; tests/e2e/test_two_hosts.py has them": (
        "docker network create --driver overlay --attachable rosterd",
        "mkdir -m 700 gossip && docker compose exec -T balancer cat /var/lib/cluster/encrypt_key >gossip/encrypt_key",
        "docker compose up -d app registrar",
        "ROSTERD='ssh first-host docker exec shop-balancer-1 rosterd' ./rosterd-deploy app",
    ),
    "needs Docker hosts; tests/e2e/test_hosts.py has them": (
        "mkdir -p ~/shop && cp compose/rosterd-host compose/rosterd-deploy ~/shop && cd ~/shop",
        "docker exec rosterd-balancer rosterd status",
        "./rosterd-host init",
        "./rosterd-host join TOKEN",
        "./rosterd-host token --balancer",
        "./rosterd-deploy --on default --on ssh://web2 app",
        "./rosterd-host up",
        "./rosterd-host restore <rosterd.tar.gz",
        "(umask 077 && ./rosterd-host backup >rosterd.tar.gz)",
    ),
    "needs a Docker host with the reader's sites and files": (
        "curl -H 'Host: blog.example.org' http://web1/",
        "curl -u ada https://wiki.example.org/",
        "rosterctl acme retry",
        "docker exec rosterd-balancer rosterd balancers",
        "docker exec rosterd-balancer rosterd check",
        "rosterctl explain http://blog.example.org/",
        "rosterctl explain https://example.org/",
        "rosterctl forget blog.example.org",
        (
            'docker run --rm -it --user "$(id -u)" --entrypoint rosterd -v "$PWD/rosterd:/local" rosterd-balancer '
            "passwd /local/users ada"
        ),
        "sudo chgrp 900 rosterd/dns.token && sudo chmod 640 rosterd/dns.token",
        "(umask 077 && sudo tar -cz rosterd >settings.tar.gz)",
        "./rosterd-host token",
    ),
    "needs Docker hosts with sshd; tests/e2e/test_rosterctl.py has them": (
        "rosterctl setup",
        "rosterctl deploy",
        "rosterctl status",
        "rosterctl rollback",
        "rosterctl passwd rosterd/users ada",
    ),
    "needs Docker hosts with sshd; tests/e2e/test_remote_builds.py has them": (
        "DOCKER_HOST=ssh://web1 rosterctl deploy",
        "docker context create web1 --docker host=ssh://web1",
        "DOCKER_CONTEXT=web1 rosterctl deploy",
    ),
    "needs Docker hosts with sshd; tests/e2e/test_upgrade.py does the same": (
        "(umask 077 && rosterctl backup >~/rosterd.new && mv ~/rosterd.new ~/rosterd.tar.gz)",
        "rosterctl keys rotate --keyring /run/node/keyring",
        "rosterctl restore --on ssh://web1 <~/rosterd.tar.gz",
        "docker exec rosterd-balancer rosterd keys rotate --keyring /run/node/keyring",
    ),
    "needs a Docker host; tests/e2e/test_deploy.py has one": (
        "rosterctl deploy --accept variables",
        "rosterctl deploy --copy-data",
        (
            "old=shop-web-1 volume=shop_sqlite "
            '  && docker volume create --label com.docker.compose.project=shop "$volume" '
            "  && folder=$(docker volume inspect --format '{{.Mountpoint}}' \"$volume\") "
            '  && rmdir "$folder" && mkdir "$folder" '
            '  && docker stop "$old" '
            '  && docker cp "$old:/app" - | tar -xC "$folder" --numeric-owner '
            "--strip-components=1 --wildcards 'app/db.sqlite3*' "
            '  && chown --reference="$folder/db.sqlite3" "$folder" '
            '  && echo copied || docker start "$old"'
        ),
    ),
    "needs the reader's project and its Docker hosts": (
        "docker stop shop-web-1 shop-web-2",
        "docker volume create --label com.docker.compose.project=shop shop_media",
        "folder=$(docker volume inspect --format '{{.Mountpoint}}' shop_media)",
        "for replica in shop-web-1 shop-web-2; do",
        'docker cp "$replica:/app/media/." - | tar -xC "$folder" --numeric-owner --backup=numbered',
        "done",
        r"rosterctl exec db psql -U postgres -c '\password'",
        "rosterctl deploy && rosterctl deploy db",
        "ssh web1 docker stop shop-db-1 && rosterctl deploy",
        "curl -H 'Host: example.org' http://web1/",
        "rosterctl balancers",
        "rosterctl deploy -f compose.yaml --env-file production.env",
        "rosterctl deploy -p staging --env-file staging.env",
        "rosterctl drain --wait 60 @web2",
        "rosterctl firewall --on ssh://web1",
        "rosterctl history",
        "rosterctl leave --on ssh://web2",
        "rosterctl leave --purge --on ssh://staging",
        "rosterctl ready @web2",
        (
            "(umask 077 && rosterctl exec db pg_dump -U postgres >~/shop.new "
            "&& tail ~/shop.new | grep -q '^-- .* dump complete' && mv ~/shop.new ~/shop.sql)"
        ),
        "rosterctl deploy --new-data db",
        (
            "tail ~/shop.sql | grep -q '^-- .* dump complete' "
            "  && { cat ~/shop.sql && echo 'SAVEPOINT whole_dump;'; } "
            "| rosterctl exec db psql -U postgres -v AUTOCOMMIT=off -v ON_ERROR_STOP=1 "
            "    -f - -c 'RELEASE whole_dump; COMMIT' "
            "  || { echo 'FAILED: the dump is not whole, or was not loaded'; false; }"
        ),
        (
            "tail ~/shop.sql | grep -q '^-- .* dump complete' "
            "  && rosterctl maint --service shop.example.org "
            "  && { cat ~/shop.sql && echo 'SAVEPOINT whole_dump;'; } "
            "| rosterctl exec db psql -U postgres -v AUTOCOMMIT=off -v ON_ERROR_STOP=1 "
            "    -c 'DROP SCHEMA public CASCADE; CREATE SCHEMA public' -f - -c 'RELEASE whole_dump; COMMIT' "
            "  && rosterctl run migrate "
            "  && rosterctl ready --service shop.example.org "
            "  || { echo 'FAILED: the dump is not whole, or a step above has failed'; false; }"
        ),
        "rosterctl exec web sh",
        "rosterctl run web ./manage.py createsuperuser",
        "rosterctl restart",
        "rosterctl restart worker",
        "rosterctl logs -f web",
        "rosterctl logs --since 24h --timestamps web",
        "rosterctl logs --release 7",
        "rosterctl -p shop --on ssh://web1 ps",
        "rosterctl run migrate",
        "rosterctl down",
        'ID=$(printf %s "$BRANCH" | sha256sum | cut -c1-8)',
        (
            'rosterctl deploy -p "shop-$ID" -f compose.yaml -f preview.yaml --env-file preview.env --on ssh://web1 '
            "--accept variables --accept older-checkout"
        ),
        'rosterctl down -p "shop-$ID" --on ssh://web1 --volumes --confirm "shop-$ID" --yes',
    ),
    "needs Docker hosts with sshd; tests/e2e/test_moving_data.py has them": (
        (
            "rosterctl deploy --copy-data --dry-run "
            "  && rosterctl maint --service shop.example.org "
            "  && rosterctl down --keep-names "
            "  && rosterctl deploy --copy-data "
            "  && rosterctl ready --service shop.example.org"
        ),
        "ssh web1 docker volume rm shop_db",
        (
            "rosterctl deploy --dry-run db "
            "  && rosterctl maint --service shop.example.org "
            "  && rosterctl down --keep-names "
            "  && rosterctl deploy db "
            "  && (umask 077 && rosterctl exec db pg_dump -U postgres -Fc >~/upgrade.new "
            "&& mv ~/upgrade.new ~/upgrade.dump) "
            "  && rosterctl down --keep-names"
        ),
        (
            "rosterctl deploy db "
            "  && rosterctl exec db pg_restore -U postgres -d postgres --single-transaction <~/upgrade.dump "
            "  && rosterctl exec db vacuumdb -U postgres --analyze-only "
            "  && rosterctl deploy "
            "  && rosterctl ready --service shop.example.org"
        ),
        "ssh web1 docker volume rm shop_db && rm ~/upgrade.dump",
    ),
    "downloads packages, and installs into the reader's home": ("pipx install .", "pipx install --force ."),
    "signs in on other Docker hosts": (
        "docker save rosterd-registrar | ssh web2 docker load",
        "docker save rosterd-balancer rosterd-registrar | ssh web3 docker load",
        "ssh web2 mkdir -p shop && scp rosterd-host rosterd-deploy compose.yaml web2:shop/",
        "ssh web3 mkdir -p shop && scp -rp rosterd-host rosterd-deploy ./rosterd web3:shop/",
        "scp rosterd-host rosterd-deploy web2:shop/ && ssh web2 shop/rosterd-host up",
        "ROSTERD='ssh web1 docker exec rosterd-balancer rosterd' ./rosterd-deploy --on ssh://web2 app",
    ),
    "needs container engines; tests/e2e/test_backup.py has them": (
        "(umask 077 && docker compose exec -T balancer tar -cz -C /var/lib cluster rosterd >rosterd.tar.gz)",
        "docker compose run --rm -T --entrypoint tar balancer -xpz -C /var/lib <rosterd.tar.gz",
        "docker compose up -d balancer registrar",
    ),
    "tests/machines/test_wheel.py runs them on booted machines": (
        "apt install haproxy serf procps pipx",
        "PIPX_HOME=/opt/pipx PIPX_BIN_DIR=/usr/local/bin pipx install --python /opt/python/bin/python3 ./rosterd-*.whl",
        "systemctl disable --now haproxy rosterd",
        "rm -r /usr/local/lib/systemd/system/rosterd*.service /etc/systemd/system/haproxy.service.d/rosterd.conf",
        "rm -r /etc/rosterd /etc/rosterd-node /var/lib/rosterd /var/lib/rosterd-node",
        "PIPX_HOME=/opt/pipx PIPX_BIN_DIR=/usr/local/bin pipx uninstall rosterd",
    ),
    "tests/scenarios/test_apply_verdicts.py does the same with a folder of its own": (
        "sudo rosterd apply ./rosterd --private ./keys --expect https://example.com/health",
    ),
    "tests/machines/test_ansible.py and test_first_boot.py do the same on booted machines": (
        "ansible-playbook site.yml",
        "ansible-playbook site.yml -e rosterd_skip_balancers=lb1",
        "ansible-galaxy collection build examples/ansible",
        "ansible-galaxy collection install rosterd-fleet-*.tar.gz",
        "ansible-galaxy collection install git+file:///srv/rosterd#/examples/ansible/",
        "ansible-playbook -i inventory.ini rosterd.fleet.site",
        "ansible-playbook rejoin.yml",
        "ansible-playbook reboot.yml",
        "rosterd-node token --hours 30d",
    ),
    "tests/machines/test_own_file.py runs them on a booted balancer": (
        "rosterd render --static >/etc/haproxy/haproxy.cfg.new",
        "haproxy -c -f /etc/haproxy/haproxy.cfg.new &&",
        "mv --backup /etc/haproxy/haproxy.cfg.new /etc/haproxy/haproxy.cfg &&",
        "apt purge rosterd-node rosterd",
    ),
    "changes the machine: packages, services, users, files outside the project": (
        "apt install ./rosterd_*.deb ./rosterd-node_*.deb",
        "apt install ./rosterd-node_*.deb",
        "rosterd init",
        "rosterd init --join - <<< TOKEN",
        "apt install keepalived nftables",
        "rosterd init --vip 192.0.2.10/24",
        "ssh root@first-balancer rosterd acme export-key | rosterd acme import-key",
        "rosterd handover",
        "rosterd handover --end",
        "rosterd keys rotate",
        "rosterd-node join - --role backend --port 3000 <<< TOKEN",
        "rosterd-node leave",
        "rosterd-node drain --wait",
        "rosterd-node ready",
        "rosterd-node service api --port 8001",
        "rosterd init --swap",
        "rosterd-node join - --role web --port 3000 <<< TOKEN",
        "apt install haproxy serf procps",
        "install -m 644 haproxy.cfg.j2 rosterd.toml supervisord.conf /etc/rosterd/",
        "adduser --system --group --no-create-home rosterd",
        "/usr/bin/python3 compose/own_python.py /usr/local/lib/rosterd/python",
        "/usr/local/lib/rosterd/python/bin/python3 -m venv /usr/local/lib/rosterd",
        f"/usr/local/lib/rosterd/bin/{_LOCKED}",
        "/usr/local/lib/rosterd/bin/pip install --no-deps --no-index --no-build-isolation .",
        "ln -s /usr/local/lib/rosterd/bin/rosterd /usr/local/bin/rosterd",
        "install -d -o rosterd -g rosterd -m 750 /var/lib/rosterd",
        "install -d -o root -g root -m 755 /etc/rosterd/errors /var/log/rosterd",
        "cd /usr/local/lib/rosterd/share/rosterd",
        "install -m 644 errors/503.http /etc/rosterd/errors/",
        "install -m 755 log_relay.py /usr/local/bin/rosterd-log-relay",
        "install -D -m 644 tmpfiles.conf /etc/tmpfiles.d/rosterd.conf",
        "install -d -o root -g rosterd -m 2770 /run/rosterd",
        "install -d -o root -g root -m 700 /run/rosterd-supervisord",
        "/usr/local/lib/rosterd/bin/supervisord -c /etc/rosterd/supervisord.conf",
        "systemctl daemon-reload",
        "cp examples/tcp/rosterd.toml /etc/rosterd/",
    ),
    "tests/packaging/test_upgrade.py runs them, with other places and a daemon that no service manager has started": (
        "NEW=/usr/local/lib/rosterd-$(date +%Y%m%d-%H%M%S)",
        "/usr/bin/python3 compose/own_python.py $NEW/python",
        "$NEW/python/bin/python3 -m venv $NEW",
        f"$NEW/bin/{_LOCKED}",
        "$NEW/bin/pip install --no-deps --no-index --no-build-isolation .",
        "$NEW/bin/rosterd check",
        "$NEW/bin/rosterd plan",
        "OLD=$(readlink -f /usr/local/bin/rosterd)",
        "diff -r -x __pycache__ ${OLD%/bin/rosterd}/share/rosterd $NEW/share/rosterd",
        "ln -sfn $NEW/bin/rosterd /usr/local/bin/rosterd",
        "ln -sfn $OLD /usr/local/bin/rosterd",
        "systemctl restart rosterd",
        "rosterd --version",
        "rosterd version --running",
    ),
    "needs a node that was set up by its package; tests/machines has some": ("rosterd-node tag weight=10",),
    "reads all that a balancer has written, and that of the demo writes meanwhile": (
        "tar -czf rosterd-settings.tar.gz /etc/rosterd/",
    ),
    "needs a Redis; tests/examples/test_examples.py has a server with the same protocol": (
        "serf agent -tag role=redis -join BALANCER",
        "redis-cli -h BALANCER ping",
    ),
    "needs such servers; tests/examples/test_ported_templates.py has servers with the same protocols": (
        *(f"cp examples/{name}/rosterd.toml examples/{name}/haproxy.cfg.j2 /etc/rosterd/" for name in _PORTED),
        "serf agent -tag role=database -join BALANCER",
        "psql -h BALANCER",
        "redis-cli -h BALANCER info replication",
        "serf agent -tag role=control-plane -join BALANCER",
        "curl --insecure https://BALANCER:6443/healthz",
        "serf agent -tag role=api -join BALANCER",
        "curl --http2 https://www.example.org",
    ),
    "needs a Docker host with the sites of the page": (
        "cp compose/rosterd-host compose/rosterd-deploy ~/shop && cd ~/shop",
        "rosterctl maint --service wiki.example.org",
        "rosterctl ready --service wiki.example.org",
        "rosterctl status --unhealthy",
        (
            "docker exec -e ROSTERD_OVERRIDES=/etc/rosterd/compose.toml:/etc/rosterd/docker-host.toml:"
            "/etc/rosterd/local/try.toml   rosterd-balancer rosterd check"
        ),
        "rosterctl record --anonymous --save recording.jsonl",
    ),
}

UNTIL_INTERRUPTED: Final = ("make logs", ".venv/bin/python -m compose rosterd events --follow")
"""The beginnings of commands that run until Ctrl-C: they must print something, and end at the signal."""

NO_IS_AN_ANSWER: Final = re.compile(r"\brosterd (status|plan|explain)\b")
"""Commands whose exit code 1 is an answer: not ready just now, or something to change."""


@dataclass(frozen=True, slots=True)
class Command:
    """A command that a page shows."""

    page: str
    text: str

    @property
    def goes_on(self) -> bool:
        """True if the command runs until Ctrl-C."""
        return self.text.startswith(UNTIL_INTERRUPTED)

    @property
    def exit_codes(self) -> frozenset[int]:
        """The exit codes that are no failure."""
        return frozenset({0, 1}) if NO_IS_AN_ANSWER.search(self.text) else frozenset({0})


def commands_of(page: Page, tree: Path = TREE) -> Iterator[Command]:
    """Every command that a page shows, in its order."""
    for block in page.blocks:
        yield from commands_in(block, str(page.path.relative_to(tree)))


def commands_in(block: Block, page: str) -> Iterator[Command]:
    """The commands of one code block; none if it is not of the shell."""
    if block.language == SHELL:
        whole = block.text.replace("\\\n", "")
        yield from (Command(page, line.strip()) for line in whole.splitlines() if line.strip())


def to_run(flow: Flow) -> tuple[Command, ...]:
    """The commands of a flow, without those that cannot be run."""
    left_out = {text for texts in NOT_RUN.values() for text in texts}
    found = (command for page in flow.pages for command in commands_of(Page(TREE / page)))
    return tuple(command for command in found if command.text not in left_out)
