"""The parts of a small haproxy.cfg of an operator's, as a template."""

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
