"""Which backends the check before a replacement protects."""

from rosterd_node.shared.served_backends import served_backends


def test_backend_is_served_by_a_member_or_by_a_port_of_its_range():
    servers = {"plain": "web1", "range": "web1:3001", "fixed": "old:3001"}
    config = "".join(f"backend {backend}\n  server {name} 10.0.0.1:3001\n" for backend, name in servers.items())
    assert served_backends(config, {"web1"}) == {"plain", "range"}
