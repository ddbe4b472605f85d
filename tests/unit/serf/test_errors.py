"""Errors of the Serf client are converted to those of rosterd, which name the settings to check."""

import pytest

import serf_rpc
from rosterd.errors import SerfAuthRefused, SerfError, SerfOutOfStep, SerfRefused, SerfUnreachable
from rosterd.serf.rpc import serf_error, serf_errors


@pytest.mark.parametrize(
    ("error", "kind", "text"),
    [
        (serf_rpc.AgentUnreachable("no answer"), SerfUnreachable, "no answer"),
        (serf_rpc.OutOfStep("no map"), SerfOutOfStep, "no map"),
        (serf_rpc.CommandRefused("join", "no node"), SerfRefused, "`join` was refused: no node"),
        (
            serf_rpc.KeysRefused("use-key", "1/1", serf_rpc.KeyReport({}, {}, nodes=1, responses=1, errors=1)),
            SerfRefused,
            "`use-key` was refused: 1/1",
        ),
        (
            serf_rpc.AuthRefused("wrong"),
            SerfAuthRefused,
            "the auth key (serf.auth_key, serf.auth_key_file) was refused: wrong",
        ),
        (
            serf_rpc.AuthRequired("Authentication required"),
            SerfAuthRefused,
            (
                "an auth key is required; set serf.auth_key_file or serf.auth_key, or run this as root if "
                "rosterd-node has set the agent up"
            ),
        ),
        (serf_rpc.RecordsLost("too many"), SerfOutOfStep, "too many"),
    ],
)
def test_error_has_its_kind_and_names_the_settings(
    error: serf_rpc.SerfRpcError, kind: type[SerfError], text: str
) -> None:
    """The client's error is the cause."""
    assert type(serf_error(error)) is kind
    with pytest.raises(kind) as raised, serf_errors():
        raise error
    assert str(raised.value) == text
    assert raised.value.__cause__ is error


def test_other_errors_are_not_converted() -> None:
    """The deadline of a caller is no error of the client."""
    with pytest.raises(TimeoutError), serf_errors():
        raise TimeoutError
