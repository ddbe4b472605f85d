"""A laptop with the guide's shop, two hosts, and the requests of their visitors."""

from dataclasses import dataclass

from testbed.containers.hosts import Host
from testbed.containers.lab import Lab
from tests.e2e.laptop import Checkout, Laptop
from tests.e2e.readme import containers

SHOP, NOTES = "shop.example.org/orders", "notes.example.org/"


@dataclass
class Team:
    lab: Lab
    laptop: Laptop
    web1: Host
    web2: Host
    shop: Checkout

    def traffic(self, url, *methods):
        return self.lab.stranger.traffic(self.web1.address, url, 4, methods or ("GET",))

    def page(self, url):
        return self.lab.stranger.get(self.web1.address, url, timeout_s=40).body.split()

    def status(self, url):
        return self.lab.stranger.get(self.web1.address, url).status

    def order(self, url):
        site, _, path = url.partition("/")
        self.web1.run(f"curl -fsS --noproxy '*' -X POST -H 'Host: {site}' http://127.0.0.1/{path}")

    def orders(self, url):
        return int(self.page(url)[2])

    def worker(self):
        (name,) = containers(self.web1, "shop", "worker")
        return self.web1.docker("exec", name, "cat", "VERSION")
