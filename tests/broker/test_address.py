"""Test how a broker's address is spelt."""

from urllib.parse import urlsplit

import pytest

from vicinal.broker.transport import Address


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "::1"])
def test_an_address_is_a_url_with_its_host_and_port(host):
    parts = urlsplit(str(Address(host, 1883)))
    assert (parts.hostname, parts.port) == (host, 1883)
