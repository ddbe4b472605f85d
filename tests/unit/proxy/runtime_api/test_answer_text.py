"""Fields of HAProxy's answers: the fast parser returns the same values as the standard library."""

from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rosterd.errors import ProxyGarbled
from rosterd.proxy.runtime_api.responses import number, read_address


@given(st.ip_addresses())
def test_address_equals_that_of_the_standard_library(address: object) -> None:
    assert read_address(str(address)) == ip_address(str(address))


@pytest.mark.parametrize(
    "text", ["", "-", "10.0.0", "10.0.0.1.2", "10.0.0.256", "10.0.0.01", "10.0.0.-1", "\uff110.0.0.1"]
)
def test_text_that_is_not_an_address_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="does not appear to be"):
        read_address(text)


@given(st.integers(0, 10**19 - 1))
def test_number_is_read(value: int) -> None:
    assert number("show info", str(value)) == value


@pytest.mark.parametrize("text", ["", "-1", "1.5", " 1", "\uff11", "1" * 20])
def test_text_that_is_not_a_number_is_refused(text: str) -> None:
    with pytest.raises(ProxyGarbled):
        number("show info", text)
