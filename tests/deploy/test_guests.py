"""Test `vicinal run` as an external (guest) client of a Compose project's Mosquitto broker, with valid and
invalid credentials.
"""

import contextlib
import datetime
import os
import socket
import time
from dataclasses import replace

import pytest

from tests.deploy.conftest import TREE
from tests.deploy.deployment import WAIT, Deployment
from tests.deploy.someone import RecordingClient, address_of, guest_address
from vicinal._cli import entry_point
from vicinal._deploy.compose.certificates import CertificateAuthority
from vicinal.broker import topics
from vicinal.broker.transport import BrokerRefused

pytestmark = [pytest.mark.mosquitto, pytest.mark.broker, pytest.mark.processes]

PAST = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=10)
clients = pytest.mark.parametrize("client", ["builtin", "aiomqtt"])


@pytest.fixture
def vicinal_run(tmp_path, capsys):
    """Return a function that runs three agents and returns the exit code and standard error."""

    def call(*arguments):
        settings = ("star-9", "--set=topology.agents=3", "--hosts=1", "--quiet", "--set=record.plot=false")
        code = entry_point.main(["run", *settings, "--out", str(tmp_path / "run"), *map(str, arguments)])
        return code, capsys.readouterr().err

    return call


@pytest.fixture
def refused(tmp_path, vicinal_run, monkeypatch):
    """Return a function that asserts a run is refused before any agent starts, and returns the error."""

    async def start(self):
        raise AssertionError("a process was started")

    def call(*arguments):
        with monkeypatch.context() as patched:
            patched.setattr("vicinal.runner._launch.hosts.host_processes.HostProcesses.start", start)
            code, said = vicinal_run(*arguments)
        assert code == 2, said
        assert said.startswith("vicinal: ")
        assert said.count("\n") == 1
        assert not (tmp_path / "run").exists()
        return said

    return call


# -- Guests that authenticate with a password --


def url_of(address, host="localhost"):
    return f"mqtts://{address.user}:{address.password}@{host}:{address.port}"


@pytest.mark.extended("starts real processes")
@clients
def test_a_run_with_a_password_and_an_authority(emptied, vicinal_run, client):
    guest = guest_address(emptied)
    asked = ("--broker", url_of(guest), "--ca", guest.ca, f"--set=broker.client={client}")
    assert vicinal_run(*asked) == (0, "")


@pytest.mark.extended("starts real processes")
def test_scenario_tls_keys_are_resolved_relative_to_its_file(emptied, tmp_path):
    guest = guest_address(emptied)
    (tmp_path / "ca.pem").write_bytes((emptied.project.out / "secrets" / "ca.pem").read_bytes())
    text = f'[broker]\nurl = "{url_of(guest, "127.0.0.1")}"\nca = "ca.pem"\n[record]\nplot = false\n'
    scenario = tmp_path / "mine.toml"
    scenario.write_text(f"{TREE.read_text().replace('agents = 7', 'agents = 3')}\n{text}")
    out = tmp_path / "run"
    assert (
        entry_point.main(
            ["run", str(scenario), "--hosts=1", "--quiet", "--set=record.plot=false", "--out", str(out)]
        )
        == 0
    )
    kept = [path.read_text() for path in out.iterdir() if path.suffix in (".toml", ".json")]
    assert not any(guest.password in text for text in kept)


@pytest.mark.extended("starts real processes")
async def test_guest_can_neither_read_nor_publish_agent_messages(emptied):
    words = topics.say(emptied.project.run, "a01")
    async with (
        RecordingClient(guest_address(emptied)) as guest,
        RecordingClient(address_of(emptied, "agent-a01")) as agent,
        RecordingClient(address_of(emptied, "recorder", "recorder")) as witness,
    ):
        await guest.transport.subscribe(["#"])
        await witness.transport.subscribe([words])
        guest.transport.publish(words, b"forged")
        guest.transport.publish("other/a01/say", b"mine")
        await guest.until_heard("other/a01/say", b"mine")
        agent.transport.publish(words, b"genuine")
        await witness.until(lambda: words in witness.heard)
        assert witness.heard[words] == b"genuine"
        guest.transport.publish("other/a01/say", b"mark")
        await guest.until_heard("other/a01/say", b"mark")
        assert set(guest.heard) == {"other/a01/say"}


@pytest.mark.extended("starts real processes")
async def test_agent_credentials_are_refused_on_the_guest_listener(emptied):
    agent = RecordingClient(replace(address_of(emptied, "agent-a01"), port=emptied.ports[8884]))
    with pytest.raises(BrokerRefused):
        await agent.transport.open()


@pytest.mark.extended("starts real processes")
@clients
def test_missing_or_wrong_ca_is_refused(emptied, refused, tmp_path, client):
    guest = guest_address(emptied)
    asked = ("--broker", url_of(guest), f"--set=broker.client={client}")
    assert "is not signed by an authority that this system trusts" in refused(*asked)
    assert "No such file" in refused(*asked, "--ca", tmp_path / "none.pem")
    other = tmp_path / "other.pem"
    other.write_bytes(CertificateAuthority("other", 1).certificate)
    said = refused(*asked, "--ca", other)
    assert f"is not signed by ca = {other}" in said
    assert guest.password not in said


def test_ca_for_an_unencrypted_broker_is_refused(refused):
    said = refused("--broker", "mqtt://127.0.0.1:1", "--ca", "ca.pem")
    assert "ca = ca.pem is of no use without TLS" in said


def test_ca_for_the_embedded_broker_is_refused(refused):
    assert "the embedded broker does not support TLS" in refused("--ca", "ca.pem")


@pytest.mark.extended("starts real processes")
def test_message_faults_cannot_be_injected_under_tls(emptied, vicinal_run):
    guest = guest_address(emptied)
    code, said = vicinal_run("--broker", url_of(guest), "--ca", guest.ca, "--set=faults.loss=0.1")
    assert code == 2
    assert "the proxy cannot read TLS traffic" in said


# -- Guests that authenticate with a client certificate --


@contextlib.contextmanager
def broker_of(project, **changed):
    """Start a Compose project's broker, and yield the command-line options that connect to it.

    Keyword arguments replace certificates or keys first: ``some_name=content`` overwrites
    secrets/some-name.pem.
    """
    for name, content in changed.items():
        file = project.out / "secrets" / f"{name.replace('_', '-')}.pem"
        file.unlink()
        file.write_bytes(content)
        file.chmod(0o400)
        os.chown(file, *project.owner)
    with Deployment(project) as deployment:
        deployment.up("broker")
        deadline = time.monotonic() + WAIT
        while True:
            try:
                socket.create_connection(("127.0.0.1", deployment.ports[8884])).close()
                break
            except OSError:
                assert time.monotonic() < deadline, deployment.err("broker")
                time.sleep(0.02)
        ca = project.out / "secrets" / "ca.pem"
        yield "--broker", f"mqtts://localhost:{deployment.ports[8884]}", "--ca", ca


def pair(folder, issued):
    cert, key = folder / "cert.pem", folder / "key.pem"
    cert.write_bytes(issued.certificate)
    key.write_bytes(issued.key)
    return "--cert", cert, "--key", key


@pytest.mark.extended("starts real processes")
def test_only_a_matching_client_certificate_is_accepted(
    mosquitto, compose, vicinal_run, refused, tmp_path, monkeypatch
):
    project = compose(guest="certificate")
    shown = ("--cert", project.out / "secrets/guest.pem", "--key", project.out / "secrets/guest-key.pem")
    with broker_of(project) as asked:
        with monkeypatch.context() as patched:
            patched.chdir(project.out)  # relative paths must work although agents run in another directory
            relative = [str(word).removeprefix(f"{project.out}/") for word in (*asked, *shown)]
            assert relative[3::2] == ["secrets/ca.pem", "secrets/guest.pem", "secrets/guest-key.pem"]
            assert vicinal_run(*relative) == (0, "")
        (tmp_path / "run").rename(tmp_path / "good")
        assert "client certificate" in refused(*asked)
        assert "needs both" in refused(*asked, *shown[:2])
        assert "No such file" in refused(*asked, "--cert", "none.pem", *shown[2:])
        stranger = pair(tmp_path, CertificateAuthority("another", 1).issue_client_certificate("guest"))
        assert "client certificate" in refused(*asked, *stranger)
        expired = pair(tmp_path, CertificateAuthority("old", 1, PAST).issue_client_certificate("guest"))
        assert "expected a certificate that is valid today" in refused(*asked, *expired)


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize(
    ("authority", "name", "said"),
    [
        (CertificateAuthority("test", 1), "broker.example", "the broker's certificate is for another name"),
        (CertificateAuthority("test", 1, PAST), "localhost", "cannot be used today: certificate has expired"),
    ],
    ids=["for another name", "expired"],
)
def test_mismatched_broker_certificate_is_refused(mosquitto, compose, refused, authority, name, said):
    issued = authority.issue_server_certificate([name])
    changed = {"ca": authority.certificate, "broker": issued.certificate, "broker_key": issued.key}
    with broker_of(compose(guest="certificate"), **changed) as asked:
        for client in ("builtin", "aiomqtt"):
            assert said in refused(*asked, f"--set=broker.client={client}")
