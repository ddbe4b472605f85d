"""A list in the folder `rosterd/` reaches HAProxy through `rosterctl setup`, on two balancers."""

import pytest

from testbed.containers.lab import needs_lab
from testbed.containers.quick_start import failed
from testbed.polling import until
from tests.e2e.laptop import Checkout, Laptop
from tests.e2e.readme import until_served, usual_images

pytestmark = [needs_lab, pytest.mark.minutes, pytest.mark.release]

PROJECT = """name: shop
x-rosterd:
  hosts: [ssh://web1, ssh://web2]
  balancers: [ssh://web1, ssh://web2]
services:
  app:
    image: my-app
    labels: [rosterd.hosts=shop]
"""
SETTINGS = '[proxy]\ntemplate_file = "/etc/rosterd/local/haproxy.cfg.j2"\n'
TEMPLATE = """{% extends "rosterd:shipped" %}
{% block frontend %}
    http-request deny if { path /private } { src -f /etc/rosterd/local/blocked.lst }
{% endblock %}
"""
NOBODY = "192.0.2.1\n"


class Shop:
    """Two hosts with a balancer each, and a checkout whose template reads the list."""

    def __init__(self, lab, images):
        self.lab = lab
        self.laptop = Laptop(lab, images)
        self.hosts = [self.laptop.add_host(name, images) for name in ("web1", "web2")]
        self.checkout = Checkout(self.laptop, self.laptop.home / "shop")
        self.checkout.write("compose.yaml", PROJECT)
        self.checkout.write("rosterd/rosterd.toml", SETTINGS)
        self.checkout.write("rosterd/haproxy.cfg.j2", TEMPLATE)
        self.checkout.write("rosterd/blocked.lst", NOBODY)

    def pages(self, host):
        """Return how many of ten requests the list lets through."""
        return sum(self.lab.stranger.get(host.address, "shop/private").status != 403 for _ in range(10))

    def send_list(self, *, blocks):
        self.checkout.write("rosterd/blocked.lst", f"{NOBODY}{self.lab.stranger.address}\n" if blocks else NOBODY)
        applied = [line for line in self.checkout.run("setup --yes").splitlines() if "has applied blocked.lst" in line]
        assert len(applied) == 2
        assert [self.pages(host) for host in self.hosts] == ([0, 0] if blocks else [10, 10])


def test_setup_returns_once_every_balancer_has_the_list(lab):
    shop = Shop(lab, usual_images())
    checkout, (web1, web2) = shop.checkout, shop.hosts
    checkout.run("setup")
    checkout.run("deploy --watch 0")
    until_served(lab, web1, 2)
    with lab.stranger.traffic(web1.address, rate=10) as responses:
        shop.send_list(blocks=True)
        assert checkout.run("reload").count("HAProxy was reloaded") == 2

        on_host = web2.folder / "rosterctl" / "settings" / "blocked.lst"
        on_host.write_text("not-an-address\n")
        assert "web2: rosterd/blocked.lst is rejected" in checkout.run("reload --if-changed", 6)
        assert shop.pages(web2) == 0
        on_host.write_text(NOBODY)
        until(lambda: shop.pages(web2) == 10, "the list that was edited on the host", 120, every_s=0.5)
        on_host.write_text(f"{NOBODY}{lab.stranger.address}\n")

        checkout.write("rosterd/rosterd.toml", f"{SETTINGS}[reload]\nwatch_files = false\n")
        shop.send_list(blocks=False)
    print(f"{len(failed(responses))} of {len(responses)} requests have failed")  # noqa: T201
    assert failed(responses) == []
