"""Test that a broker's URL with an awkward password gets advice, and that no error shows the password."""

import traceback
from urllib.parse import quote

import pytest

from vicinal.broker.transport import parse_url
from vicinal.topologies import ScenarioError, load_scenario

# In the last ones, urllib sees a valid port, an address in brackets, or a slash after normalisation.
PASSWORDS = ["Qq#Zz", "Qq/Zz", "Qq?Zz", "Qq[Zz]Qq", "Qq[Zz", "Qq@Zz/Qq", "1234#Zz", "1234/Zz", "Qq\u2100Zz"]


def refusal(call, *arguments):
    """Return all that Python prints for the error of a call, with its causes."""
    with pytest.raises((ValueError, ScenarioError)) as caught:
        call(*arguments)
    text = "".join(traceback.format_exception(caught.value))
    assert not any(part in text for part in ("Qq", "Zz"))
    return text


@pytest.mark.parametrize("password", PASSWORDS)
def test_a_reserved_character_gets_advice_that_works(password):
    url = f"mqtt://flats:{password}@127.0.0.1:1883"
    assert "'mqtt://***@127.0.0.1:1883': percent-encode" in refusal(parse_url, url)
    assert "percent-encode" in refusal(load_scenario, "star-9", [f"broker.url={url}"])
    assert parse_url(f"mqtt://flats:{quote(password, safe='')}@127.0.0.1:1883").password == password


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("flats:Qq@host", "expected mqtt://"),
        ("mqtt:/flats:Qq//Zz@host", "no host given"),
        ("mqtt://flats:Qq@host:port", "expected a port number"),
        ("mqtt://flats:Qq@host/topic", "nothing may follow the port"),
        ("mqtt://flats:Qq@", "no host given"),
        ("mqtt://flats:Qq@[host]", "expected mqtt://"),
        ("mqtt://flats:Qq", "'mqtt://flats...': expected a port number"),
        ("mqtt://flats:12-Qq", "'mqtt://flats...': expected a port number"),
        ("mqtt://flats:Qq%40host:1883", "expected a port number"),
        ("mqtt://host:1883@flats:Qq", "expected a port number"),
        ("mqtt://host:1883 flats Qq", "expected a port number"),
        ("mqtt://host:1883?user=flats&password=Qq", "'mqtt://host:1883...': nothing may follow the port"),
        ("mqtt://flats:Qq\udce4@[::1]:1883", "'mqtt://***@[::1]:1883': it has a byte that is no character"),
        ("Qq", "expected mqtt://"),
    ],
)
def test_another_mistake_is_named_without_the_password(url, problem):
    assert problem in refusal(parse_url, url)


@pytest.mark.parametrize(("password", "is_advised"), [("Qq%25Zz", True), ("Qq%41Zz", True), ("QqZz", False)])
def test_a_refused_login_gets_the_advice_if_it_has_a_percent_sign(password, is_advised):
    text = parse_url(f"mqtt://flats:{password}@host")._describe_refusal("not authorised")
    assert text.startswith("mqtt://host:1883, user 'flats': not authorised")
    assert ("percent-encode" in text) == is_advised
    assert "Qq" not in text
