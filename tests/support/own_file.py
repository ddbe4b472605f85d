"""The parts of a small haproxy.cfg of an operator's, as a template."""

import json

HEAD = """\
defaults
    mode http
    timeout connect 5s
    timeout client 5s
    timeout server 5s
frontend www
    bind {{ proxy.http_bind }}
    default_backend nodes
"""


def backend(name, *lines, options=""):
    loop = f"{{% for server in services.{name}.servers %}}\n{{{{ server.line }}}} {options}\n{{% endfor %}}\n"
    return "\n".join((f"backend {name}", *lines, loop))


PLAIN = HEAD + backend("nodes", options="check")


def findings_in(done):
    """Return the findings of a run with --json by their ids. Each has to be complete."""
    answer = json.loads(done.stdout)
    assert answer["passed"] == (done.returncode == 0)
    for finding in answer["findings"]:
        assert all(finding[field] for field in ("id", "level", "place", "fact", "remedy")), finding
    return {finding["id"]: finding for finding in answer["findings"]}
