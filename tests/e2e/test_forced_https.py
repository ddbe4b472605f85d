"""Django with `SECURE_SSL_REDIRECT` behind a balancer with a certificate, as in docs/guide/https.md."""

from collections import Counter

import pytest

from testbed.containers.lab import needs_lab
from testbed.polling import until
from tests.e2e.laptop import Laptop, base_images
from tests.e2e.readme import containers

pytestmark = [needs_lab, pytest.mark.minutes, pytest.mark.release]

NAME, LABEL = "secure.example.org", "rosterd.check.https=true"
CERTIFICATE = (
    f"mkdir rosterd/tls; openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN={NAME} "
    f"-addext subjectAltName=DNS:{NAME} -keyout rosterd/tls/site.key -out rosterd/tls/site.crt"
)


def statuses(host):
    curl = f"curl -ks --noproxy '*' --max-time 5 --resolve {NAME}:443:127.0.0.1 -o /dev/null -w '%{{http_code}} '"
    return Counter(host.run(f"{curl} 'https://{NAME}/?[1-40]'").split())


def test_label_lets_the_check_wait_for_a_slow_release_and_find_an_ill_copy(lab):
    images = base_images()
    laptop = Laptop(lab, images)
    web1, site = laptop.add_host("web1", images), laptop.check_out("secure", "secure")
    site.write("rosterd/rosterd.toml", '[tls]\ncertificates = "/etc/rosterd/local/tls"\n')
    site.paste(CERTIFICATE)
    site.run("setup")
    assert LABEL in site.run("deploy")
    site.write("VERSION", "slow")
    assert LABEL in site.run("deploy", 1)

    site.edit("rosterd.check=/up", f"rosterd.check=/up, {LABEL}")
    assert LABEL not in site.run("deploy")
    web1.docker("exec", containers(web1, "secure", "app")[0], "touch", "ill")
    until(lambda: "returned 503" in site.paste("rosterctl status --json || true"), "the check to fail")
    assert statuses(web1) == {"200": 40}
