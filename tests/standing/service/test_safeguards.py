"""Test that operators and owners are told if prices have no cap, and that a new network is encrypted."""

import asyncio
import json
import select
import signal
import socket

import pytest

import vicinal
from tests.standing.service.conftest import confirmed
from tests.standing.service.test_keys import draw_keys
from tests.standing.study.conftest import GOODS
from vicinal._cli.entry_point import main
from vicinal._standing.files.network import load_network

WARNING = "there is no price_cap, so a typing error can cost any amount"


@pytest.mark.extended(but=["network init net.json-cap0", "network init net.json-cap1"])
@pytest.mark.parametrize("cap", [{}, {"price_cap": 20}])
@pytest.mark.parametrize("command", ["network init net.json", "run net.json --inputs day.csv --virtual"])
def test_a_new_network_and_a_study_warn_unless_prices_are_capped(command, cap, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("vicinal._cli.standing.study_command.draw_study", lambda *arguments: None)
    network = GOODS | {"environment": GOODS["environment"] | cap, "broker": {"url": "mqtt://127.0.0.1:1883"}}
    (tmp_path / "net.json").write_text(json.dumps(network))
    (tmp_path / "day.csv").write_text("time,agent,theta,sigma\n0:00,a,-0.5,1\n0:00,b,-0.5,5\n")
    assert main([*command.split(), "--out", "out"]) == 0
    assert (WARNING in "".join(capsys.readouterr())) == (not cap)


@pytest.mark.broker
async def test_every_start_of_an_agent_names_what_is_missing(make_garage, caplog):
    garage = make_garage()
    await garage.serve()
    await garage.join("a")
    assert WARNING in caplog.text
    assert "no [keys], so the broker can read and forge messages" in caplog.text


@pytest.mark.broker
async def test_the_agents_of_a_new_network_start_only_with_keys(make_garage, capsys):
    garage = make_garage(options=())
    assert f"vicinal network set-keys '{garage.folder}' NAME=KEY" in capsys.readouterr().out
    await garage.serve()
    with pytest.raises(vicinal.UserError, match=r"has no keys yet.*network key --state.*set-keys"):
        await garage.join("a")
    assert await garage.change("set-keys", *draw_keys(garage, "abc")) == 0
    a, *_ = [await garage.join(member) for member in "abc"]
    await a.feed.until(confirmed(members=3))


def reload_during_next_login(garage, monkeypatch):
    """Let the broker reload between the next connection and its login. Return a list for its answer."""
    connect, answers = asyncio.BaseEventLoop.create_connection, []

    async def connect_across_a_reload(loop, create_protocol, host, port, **options):
        monkeypatch.setattr(asyncio.BaseEventLoop, "create_connection", connect)
        with socket.create_connection((host, port)) as early:
            early.setblocking(False)
            while not answers:  # the broker may not yet have accepted the connection
                garage.signal_broker(signal.SIGHUP)
                answers.extend((await asyncio.to_thread(select.select, [early], [], [], 1))[0])
            return await connect(loop, create_protocol, sock=early.dup())

    monkeypatch.setattr(asyncio.BaseEventLoop, "create_connection", connect_across_a_reload)
    return answers


@pytest.mark.broker
async def test_a_share_is_raised_although_the_broker_reloads_during_the_login(make_garage, monkeypatch):
    garage = make_garage()
    await garage.serve()
    a, *_ = [await garage.join(member) for member in "abc"]
    await a.feed.until(confirmed(members=3))
    answers = reload_during_next_login(garage, monkeypatch)
    assert await garage.change("share", "a=0", "b=0", "c=9") == 0
    assert answers


@pytest.mark.broker
async def test_an_agent_starts_although_the_broker_reloads_during_its_login(make_garage, monkeypatch):
    garage = make_garage(options=())
    await garage.serve()
    assert await garage.change("set-keys", *draw_keys(garage, "abc")) == 0
    await garage.broker_log.until("reloaded")
    answers = reload_during_next_login(garage, monkeypatch)
    a, *_ = [await garage.join(member) for member in "abc"]
    assert answers
    await a.feed.until(confirmed(members=3))


@pytest.mark.broker
@pytest.mark.parametrize("line", ['keys = "none"\n', ""], ids=["the advice", "an existing file"])
async def test_an_agent_starts_if_its_file_asks_for_no_keys(make_garage, line):
    garage = make_garage(options=())
    garage.file.write_text(line + garage.file.read_text().replace("[keys]\n", ""))
    await garage.serve()
    assert (await garage.join("a")).name == "a"


async def test_no_change_ends_the_encryption_by_omission(make_garage):
    garage = make_garage(options=())
    assert await garage.change("update", garage.source) == 0
    assert await garage.change("add", "f", "--neighbours", "a") == 0
    assert await garage.change("remove", "f") == 0
    assert load_network(garage.file).awaits_keys
    assert await garage.change("set-keys", *draw_keys(garage, "abc")) == 0
    for line, awaits_keys in (("", True), ('keys = "none"\n', False)):
        revision = f"revision = {load_network(garage.file).revision}\n"
        (edited := garage.root / "edited.toml").write_text(line + revision + garage.source.read_text())
        assert await garage.change("update", edited) == 0
        assert load_network(garage.file).awaits_keys == awaits_keys


@pytest.mark.parametrize(
    ("options", "note"), [((), "agents start only after"), (("--no-keys",), "links are not encrypted")]
)
async def test_the_digest_tells_awaited_keys_from_unwanted_ones(make_garage, capsys, options, note):
    garage = make_garage(options=options)
    capsys.readouterr()
    assert main(["network", "digest", str(garage.file)]) == 0
    (line,) = capsys.readouterr().err.splitlines()
    assert note in line
    assert await garage.change("set-keys", *draw_keys(garage, "abc")) == 0
    capsys.readouterr()
    assert main(["network", "digest", str(garage.file)]) == 0
    assert not capsys.readouterr().err


async def test_no_keys_contradicts_a_file_with_keys(make_garage, capsys):
    garage = make_garage()
    assert await garage.change("set-keys", *draw_keys(garage, "abc")) == 0
    assert main(["network", "init", str(garage.file), f"--out={garage.root / 'new'}", "--no-keys"]) == 2
    assert "has [keys]" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("url", "code"),
    [
        ("mqtt://broker.example:1883", 2),
        ("mqtt://192.0.2.1:1883", 2),
        ("mqtts://broker.example:8883", 0),
        ("mqtt://localhost:1883", 0),
        ("mqtt://127.0.0.2:1883", 0),
        ("mqtt://[::1]:1883", 0),
    ],
)
def test_a_broker_on_another_machine_needs_tls(url, code, tmp_path, capsys):
    (tmp_path / "net.json").write_text(json.dumps(GOODS | {"broker": {"url": url}}))
    assert main(["network", "init", str(tmp_path / "net.json"), "--out", str(tmp_path / "out")]) == code
    assert ("write mqtts://" in capsys.readouterr().err, (tmp_path / "out").exists()) == (
        bool(code),
        not code,
    )
