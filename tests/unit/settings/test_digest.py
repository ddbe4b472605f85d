"""The digest by which balancers compare their settings."""

import pytest

from rosterd.services.declared.blocks import Block
from rosterd.settings import ProxySettings, Settings, TlsSettings, digest
from rosterd.settings.digest import settings_digest

USUAL = {"services": [{"name": "app"}], "declared": [{"hosts": ["*"]}]}


@pytest.mark.parametrize(
    ("change", "differs"),
    [
        ({"proxy": {"server_timeout_s": 5}}, True),
        ({"services": [{"name": "app", "check": {"timeout_s": 5}}]}, True),
        ({"declared": [{"hosts": ["*"], "server_timeout_s": 5}]}, True),
        ({"proxy": {"server_timeout_s": 60, "last_server_grace_s": 5}}, False),
        ({"declared": [{"hosts": ["*"], "wait_for_server_s": 0}]}, False),
        ({"proxy": {"http_bind": ":80,[::]:80", "maxconn": 50}, "tls": {"bind": ":443,[::]:443"}}, False),
        ({"services": [{"name": "app", "check": {"path": "/?token=secret"}}]}, False),
    ],
)
def test_digest_covers_the_treatment_of_requests_and_no_machine_or_secret(change, differs):
    usual, changed = (settings_digest(Settings.model_validate(each)) for each in (USUAL, USUAL | change))
    assert (usual != changed) is differs


def test_digest_is_that_of_the_release():
    """From 0.7.0, with its shipped settings. A new key may count only where it is set."""
    assert settings_digest(Settings.model_validate(USUAL)) == "5d4ed131"


LEFT_OUT_OF_SERVICE = {
    "addresses, paths, capacities and zones": "bind static_servers server_tls maintenance_file server_maxconn "
    "max_waiting max_services prefer spill_below spill_priority",
    "shows in the digest of the servers": "match tags port weight min_servers max_servers",
    "shows in the digest of the rules": "allow basic_auth_file rate_limit_per_s rate_limit_burst redirect_from "
    "request_headers response_headers maintenance forward_auth auth_exempt_paths auth_exempt_methods "
    "restore_prefix rules",
    "only for the status": "degraded_ratio expected_up may_be_empty",
}
LEFT_OUT_OF_PROXY = {
    "addresses, paths, users and capacities": "binary config_file template_file state_dir master_socket "
    "runtime_socket user group chroot http_bind stats_bind runtime_bind syslog_socket error_503_file stderr_file "
    "maxconn max_checks_per_s abstract_sockets",
    "only for the status": "watch_all",
    "the proxies in front": "trusted_proxies accept_proxy_protocol",
    "how HAProxy is run": "access_log_format keep_counters apply_mode health_check_spread_s socket_timeout_s "
    "validate_timeout_s reload_timeout_s observe_interval_s",
}
LEFT_OUT_OF_TLS = {
    "addresses and paths": "certificates default_certificate bind public_port client_ca_file acme_challenge",
}


@pytest.mark.parametrize(
    ("model", "covered", "left_out"),
    [
        (Block, digest.OF_SERVICE, LEFT_OUT_OF_SERVICE),
        (ProxySettings, digest.OF_PROXY, LEFT_OUT_OF_PROXY),
        (TlsSettings, digest.OF_TLS, LEFT_OUT_OF_TLS),
    ],
)
def test_each_key_is_in_the_digest_or_has_a_reason(model, covered, left_out):
    """A key that is forgotten makes different balancers look equal. A block has all keys of a service."""
    assert sorted([*covered, *" ".join(left_out.values()).split()]) == sorted(model.model_fields)
