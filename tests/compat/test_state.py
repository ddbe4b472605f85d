"""What a release keeps in the state directory, from 0.3.0 on, is read by the present tree.

The last release also reads what the present tree keeps.
"""

import io
from contextlib import redirect_stdout

import pytest

from testbed.authority import authority
from tests.compat.releases import LAST, PRESENT, V0_3, ShippedBalancer, since, sparing

WITH_STATE = sparing(since(V0_3), also=V0_3)

OVERRIDES = '[[declared]]\nhosts = ["*.apps.test"]\nresponse_headers = { X-From = "overrides" }\n'

STORES = """
import json
from pathlib import Path
from rosterd.certificates.acme.ledger import Backoff, Order
try:
    from rosterd.certificates.acme.ledger import OrderLedger as Ledger
except ImportError:
    from rosterd.certificates.acme.ledger import Ledger
from rosterd.certificates.acme.schedule import Issued
from rosterd.certificates.acme.store import Store
from rosterd.certificates.pem import read_certificate
try:
    from rosterd.reconcile.watches.rollback_file import fields_of, rollbacks_in, stored_in
except ModuleNotFoundError:  # it has moved since 0.6.0
    from rosterd.steering.rollback_file import fields_of, rollbacks_in, stored_in

folder, ca = Path({folder!r}), "https://ca.test/directory"
acme, rollbacks = Store(folder), stored_in(folder)
"""

# 0.3.0 kept the times of its orders, where later versions keep budgets: two orders, and one name of a domain.
SPENT_IN_TIMES = """
spent = {"ordered_at": (7.0, 8.0), "first_issued_at": {"a.test": 9.0}}
"""

SPENT_IN_BUDGETS = """
from rosterd.certificates.acme.budget import Budget
spent = {"order_budget": Budget(2, 8.0), "domain_budgets": {"a.test": Budget(1, 9.0)}}
"""

HAS_SPENT = """
found = {name: getattr(acme.ledger(), name) for name in spent}
assert found == spent, found
"""

WRITE = """
acme.account_key(None)
backoffs, orders = {"b.test": Backoff(2, "refused", 3.0, 4.0)}, {"c.test": Order(ca + "/1", "key", 5.0, 6.0, True)}
acme.save_ledger(Ledger(ca, "account", Backoff(1, "down", 7.0), backoffs, orders, **spent))
acme.save_certificate("a.test", Issued(read_certificate((folder / "bundle").read_bytes()), ca, 10.0))
row = {"percent": 5, "servers": "digest", "new": [20, 19], "old": [400, 1]}
rollbacks.write(fields_of(rollbacks_in({"canaries": {"next": row}})))
"""

READ = """
ledger, issued = acme.ledger(), acme.certificates()["a.test"]
print(acme.account_key(None).thumbprint, issued.certificate.pem, issued.directory, issued.obtained_at)
print(ledger.directory, ledger.account, ledger.ca.until)
backoff, order = ledger.backoffs["b.test"], ledger.orders["c.test"]
print(backoff.failures, backoff.reason, backoff.own_until, backoff.asked_until)
print(order.url, order.key, order.placed_at, order.poll_at, order.is_answered)
print(json.dumps(fields_of(rollbacks.read())))
"""


def output_of(release, program):
    """Run a program with the modules of a release. This process has the present ones."""
    if release is not PRESENT:
        return release.python("-c", program)
    with redirect_stdout(io.StringIO()) as output:
        exec(program, {})  # noqa: S102
    return output.getvalue()


@pytest.mark.parametrize("commit", WITH_STATE)
@pytest.mark.stored_data
def test_acme_files_and_canary_rollbacks_are_read_whole(tmp_path, commit, release):
    check_stores(tmp_path, release, PRESENT, SPENT_IN_TIMES if commit == V0_3 else SPENT_IN_BUDGETS)


@pytest.mark.stored_data
def test_acme_files_and_canary_rollbacks_are_read_whole_after_a_rollback(tmp_path, release):
    check_stores(tmp_path, PRESENT, release, SPENT_IN_BUDGETS)


def check_stores(tmp_path, writer, reader, spent):
    """They need a CA and failing requests, so each version's own code for these files is run without its daemon."""
    (tmp_path / "bundle").write_bytes(authority().issue("a.test").bundle)
    stores = STORES.format(folder=str(tmp_path))
    written = output_of(writer, stores + spent + WRITE + READ)
    assert output_of(reader, stores + READ) == written
    output_of(PRESENT, stores + SPENT_IN_BUDGETS + HAS_SPENT)


@pytest.mark.parametrize("commit", WITH_STATE)
@pytest.mark.stored_data
def test_declared_services_maintenance_and_overrides_outlive_upgrade_and_rollback(tmp_path_factory, commit, release):
    """The members have gone and the override file is broken, so only the stored files can tell what to serve."""
    directory = tmp_path_factory.mktemp("b")
    overrides = directory / "overrides.toml"
    with ShippedBalancer(directory, release) as balancer:
        balancer.daemon.environ["ROSTERD_OVERRIDES"] = str(overrides)
        overrides.write_text(OVERRIDES)
        balancer.start()
        closed = []
        upgrade, rollback = ("shop", release, PRESENT), ("blog", PRESENT, release)
        for role, writer, reader in (upgrade, rollback) if commit == LAST else (upgrade,):
            overrides.write_text(OVERRIDES.replace("overrides", role))
            node = balancer.add_web(role=role, hosts=f"{role}.apps.test", paths="/a", strip_path="true", check="/up")
            balancer.until(lambda role=role: response(balancer, role) == (200, role), "the site")
            balancer.succeed(writer, "maint", "--service", role)
            closed.append(role)
            balancer.leave(node)
            balancer.daemon.wait_event("service.vacated", service=role)
            kept = directory / "last-good.overrides.json"
            balancer.until(lambda role=role, kept=kept: role in kept.read_text(), "the copy of the overrides")
            overrides.write_text("[[declared")

            mark = balancer.switch_to(reader)
            for name in closed:
                assert response(balancer, name) == (503, role)
                assert "maintenance" in balancer.get(f"{name}.apps.test", "/a")[1]
                assert balancer.get(f"{name}.apps.test", "/other")[0] == 404
                assert f"/{name}:STRIP/a/" in balancer.haproxy.config.read_text()
            assert "backup_failed" not in "".join(balancer.daemon.log.splitlines()[mark:])


def response(balancer, role):
    status, _, headers = balancer.get(f"{role}.apps.test", "/a")
    return status, headers.get("x-from")
