"""Test running a standing network as a service: reloads, renewals, file owners, logs and systemd units."""

import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
from pathlib import Path

import pytest

import vicinal
from tests.docs.blocks import DOCS
from tests.standing.service.conftest import confirmed
from vicinal._cli.entry_point import main
from vicinal._cli.standing.service_streams import retry_standard_streams
from vicinal._deploy.compose.certificates import CertificateAuthority


def served_certificate(garage, ca):
    with (
        socket.create_connection(("127.0.0.1", garage.port)) as plain,
        ssl.create_default_context(cadata=ca).wrap_socket(plain, server_hostname="127.0.0.1") as secure,
    ):
        return ssl.DER_cert_to_PEM_cert(secure.getpeercert(binary_form=True))


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_certificates_passwords_and_inputs_change_without_a_restart(make_garage, server, tmp_path):
    garage = make_garage(scheme="mqtts")
    command = sys.executable, "-m", "vicinal", "network", "broker", garage.folder, "--server", server
    broker, b = await garage.start(*command), await garage.start_agent("b")
    await broker.log.until("serving")
    for member in "ac":
        await garage.join(member)
    await b.feed.until(confirmed(members=3, share=6))

    certificate, original = garage.folder / "broker/certificate.pem", (garage.folder / "ca.pem").read_text()
    assert await garage.change("renew-certificate", "--prepare") == 0
    both, first = (garage.folder / "ca.pem").read_text(), certificate.read_text()
    assert served_certificate(garage, both) == first
    assert await garage.change("renew-certificate") == 0
    await broker.log.until("reloaded")
    second = certificate.read_text()
    assert served_certificate(garage, both) == second != first
    assert original not in (garage.folder / "ca.pem").read_text()

    certificate.write_text(first)  # it does not match the new key
    broker.send_signal(signal.SIGHUP)
    await broker.log.until("the previous certificate stays in force")
    await broker.log.until("reloaded")
    assert served_certificate(garage, both) == second

    leaked = shutil.copy(garage.arguments("b")["credentials"], tmp_path)
    assert await garage.change("renew-password", "b") == 0
    await b.log.until("agent-b")
    with pytest.raises(vicinal.UserError, match="agent-b"):
        await garage.join("b", credentials=leaked, state=tmp_path / "other")
    (garage.root / "b.toml").write_text('family = "quadratic"\ntheta = -0.5\nsigma = 11\n')
    b.send_signal(signal.SIGHUP)
    await b.feed.until(confirmed(members=3, share=8))
    (garage.root / "b.toml").write_text("sigma = ")
    b.send_signal(signal.SIGHUP)
    await b.log.until("input file")
    await b.feed.skip().until(confirmed(members=3, share=8))
    assert "restarting" not in str(broker.log.items)
    broker.terminate()
    assert await broker.wait() == 0


async def test_a_certificate_that_agents_would_refuse_is_not_installed(make_garage, tmp_path, capsys):
    garage, authority = make_garage(scheme="mqtts"), CertificateAuthority("own", 1)
    before = (garage.folder / "broker/certificate.pem").read_bytes()
    (ca := tmp_path / "ca.pem").write_bytes(authority.certificate)

    def issue(host):
        issued = authority.issue_server_certificate([host])
        (tmp_path / "cert.pem").write_bytes(issued.certificate)
        (tmp_path / "key.pem").write_bytes(issued.key)
        return "renew-certificate", "--cert", tmp_path / "cert.pem", "--key", tmp_path / "key.pem"

    for host, more, cause in [("127.0.0.1", (), "not signed by"), ("other", ("--ca", ca), "another name")]:
        assert await garage.change(*issue(host), *more) == 2
        assert cause in capsys.readouterr().err
    assert (garage.folder / "broker/certificate.pem").read_bytes() == before
    assert await garage.change(*issue("127.0.0.1"), "--ca", ca) == 0
    assert await garage.change(*issue("127.0.0.1")) == 0
    assert "need no new file" in capsys.readouterr().out
    assert await garage.change("renew-certificate") == 2
    assert (garage.folder / "ca.pem").read_bytes() == authority.certificate


def test_a_stored_folder_keeps_owners_modes_and_other_passwords(tmp_path):
    folder = shutil.copytree(
        Path(__file__).parents[2] / "released/d8d0b335/network/operator", tmp_path / "it"
    )
    state = folder / "broker/state.json"
    owner = (1234, 2345) if os.geteuid() == 0 else (os.getuid(), os.getgid())
    for path in (folder, state.parent, state):
        os.chown(path, *owner)
    state.chmod(0o640)
    before = json.loads(state.read_text())["passwords"]
    assert main(["network", "renew-password", str(folder), "b", "--only", "owner"]) == 0
    assert main(["network", "renew-password", str(folder), "--operator"]) == 0
    after = json.loads(state.read_text())["passwords"]
    assert {user for user in before if before[user] != after[user]} == {"owner-b", "operator"}
    assert after["owner-b"] in (folder / "logins/b.owner.login").read_text()
    assert state.stat().st_mode & 0o777 == 0o640
    for path in (*state.parent.iterdir(), folder / "logins/b.login"):
        assert (path.stat().st_uid, path.stat().st_gid) == owner


def test_the_log_returns_after_a_full_disk(tmp_path, monkeypatch):
    resource = pytest.importorskip("resource")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    with (tmp_path / "out").open("w") as out, (tmp_path / "log").open("w") as log:
        monkeypatch.setattr(sys, "stdout", out)
        monkeypatch.setattr(sys, "stderr", log)
        with retry_standard_streams():
            resource.setrlimit(resource.RLIMIT_FSIZE, (8, limits[1]))
            try:
                for line in ("first\n", "second\n", "third\n"):
                    sys.stdout.write(line)
            finally:
                resource.setrlimit(resource.RLIMIT_FSIZE, limits)
            sys.stdout.write("fourth\n")
    assert (tmp_path / "out").read_text() == "first\nse\nfourth\n"
    assert (tmp_path / "log").read_text().splitlines()[1:] == [
        "standard output works again; lines lost: 2 (File too large)",
        "standard error works again; lines lost: 1 (File too large)",
    ]


@pytest.mark.extended("starts another program")
@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd")
@pytest.mark.parametrize("role", ["agent", "broker", "home-broker"])
def test_systemd_accepts_the_units(role, tmp_path):
    text = (DOCS / f"examples/systemd/vicinal-{role}@.service").read_text()
    unit = tmp_path / f"vicinal-{role}@b.service"
    unit.write_text(text.replace("/opt/vicinal/bin/vicinal", f'"{sys.executable}" -m vicinal'))
    checked = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    # An unknown key is only a warning, which names the unit.
    assert (checked.returncode, unit.name in checked.stderr) == (0, False), checked.stderr
