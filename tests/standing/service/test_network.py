"""Test the operator's commands, ``vicinal network ...``."""

import logging
import shutil
import signal
import tomllib

import pytest

import vicinal
from tests.standing.service.conftest import Feed, confirmed
from vicinal._cli.entry_point import main
from vicinal._standing.operator import membership_changes
from vicinal._standing.service import agent_service
from vicinal.broker.embedded import find_server


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.name != "lock"}


@pytest.fixture
def agent_log(monkeypatch, caplog):
    """Return a ``Feed`` of the agents' log messages. Also make the agents poll more often for changes to
    the network file.
    """
    feed = Feed()
    monkeypatch.setattr(agent_service, "_FILE_POLL_SECONDS", 0.05)
    caplog.set_level(logging.INFO, "vicinal.agent")
    monkeypatch.setattr(agent_service._log, "filters", [lambda record: feed.add(record.getMessage()) or True])
    return feed


async def test_secrets_are_private_and_all_different(make_garage):
    garages = [make_garage(name, scheme="mqtts") for name in "12"]
    logins = [path for garage in garages for path in garage.folder.glob("logins/*.login")]
    assert len({tomllib.loads(path.read_text())["password"] for path in logins}) == 12
    readable = {path.name for path in garages[0].folder.rglob("*") if path.stat().st_mode & 0o077}
    assert readable == {"network.toml", "ca.pem", ".gitignore"}


async def test_a_readmitted_member_gets_new_logins_and_the_others_keep_theirs(make_garage):
    garage = make_garage()
    before = contents(garage.folder / "logins")
    assert await garage.change("remove", "c", "--device-off") == 0
    assert await garage.change("add", "c", "--neighbours", "a,b") == 0
    changed = {path.name for path, text in before.items() if path.read_bytes() != text}
    assert changed == {"c.login", "c.owner.login"}


@pytest.mark.extended(but=["bc-None-change1"])
@pytest.mark.parametrize("change", [("share", "c=0"), ("remove", "c", "--device-off")])
@pytest.mark.parametrize(("group", "remaining"), [("abc", {"groups": [["a", "b"]]}), ("bc", None)])
async def test_a_member_that_gives_up_its_share_leaves_its_turns(
    make_garage, capsys, change, group, remaining
):
    garage = make_garage()
    assert await garage.change("share", "a=1", "b=1", "c=1") == 0
    garage.source.write_text(f"{garage.file.read_text()}\n[turns]\ngroups = [{list(group)}]\n")
    assert await garage.change("update", garage.source) == 0
    capsys.readouterr()
    assert await garage.change(*change) == 0
    assert tomllib.loads(garage.file.read_text()).get("turns") == remaining
    said = capsys.readouterr().out
    assert "to every member" in said
    assert ("No longer taking turns: b" in said) == (remaining is None)


async def test_an_edited_copy_applies_unless_it_is_outdated(make_garage, capsys):
    garage = make_garage(scheme="mqtts")
    garage.source.write_text(garage.source.read_text().replace("18.0", "30.0"))
    assert await garage.change("update", garage.source) == 0
    stored = tomllib.loads(garage.file.read_text())
    assert (stored["environment"]["capacities"], stored["broker"]["ca"]) == ([30], "ca.pem")
    assert await garage.change("update", garage.source) == 2
    assert "has revision 0" in capsys.readouterr().err


async def test_a_folder_with_the_first_defaults_opens_and_can_be_updated(make_garage, capsys):
    garage = make_garage()
    stored = garage.file.read_text().replace("[mechanism]", '[mechanism]\nsolver = "auto"')
    garage.file.write_text(f"defaults = 1\n{stored}")
    assert await garage.change("update", garage.file) == 2
    assert "defaults: got 1" in capsys.readouterr().err
    assert await garage.change("update", garage.source) == 0
    assert "defaults" not in tomllib.loads(garage.file.read_text())


async def test_an_operator_can_bring_a_certificate(make_garage, capsys):
    garage, other = [make_garage(name, scheme="mqtts") for name in "12"]
    files = "ca.pem", "broker/certificate.pem", "broker/key.pem"
    init = ["network", "init", str(garage.file), f"--out={garage.root}", f"--cert={garage.folder / files[1]}"]
    assert main([*init, f"--key={other.folder / files[2]}"]) == 2
    assert "not the private key" in capsys.readouterr().err
    assert main([*init, f"--key={garage.folder / files[2]}"]) == 0
    assert all((garage.root / name).read_bytes() == (garage.folder / name).read_bytes() for name in files)


async def test_a_folder_whose_path_has_a_line_break_is_refused(make_garage, capsys):
    garage = make_garage()
    out = garage.root / "new\nline"
    assert main(["network", "init", str(garage.source), "--out", str(out)]) == 2
    assert "has a line break" in capsys.readouterr().err
    assert not out.exists()


async def test_an_invalid_or_unsafe_change_leaves_the_folder_unchanged(make_garage, capsys):
    garage = make_garage()
    before, text = contents(garage.folder), garage.source.read_text()
    (slower := garage.root / "slower.toml").write_text(text.replace("interval = ", "interval = 9"))
    (renamed := garage.root / "renamed.toml").write_text(text.replace('"c"', '"f"').replace("c = 4", "f = 4"))
    for words, cause in [
        (["add", "a", "--neighbours", "b"], "already a member"),
        (["add", "../f", "--neighbours", "b"], "not a valid name"),
        (["add", "f", "--neighbours", "x"], "'x' is not a member"),
        (["add", "A", "--neighbours", "b"], "only in case"),
        (["share", "a=9"], "above the capacity"),
        (["share", "a=2,5"], "expected NAME=SHARE"),
        (["share", "a=-1"], "fallback.a"),
        (["remove", "a"], "has a fallback share"),
        (["update", slower], "interval cannot change"),
        (["update", renamed], "starts with 0"),
    ]:
        assert await garage.change(*words) == 2
        assert cause in capsys.readouterr().err
    assert main(["network", "init", str(garage.source), "--out", str(garage.folder)]) == 2
    assert contents(garage.folder) == before


@pytest.mark.broker
async def test_a_member_takes_over_from_another_while_the_network_runs(make_garage, agent_log, monkeypatch):
    garage = make_garage()
    await garage.serve()
    files = {member: shutil.copy(garage.file, garage.root / f"{member}-network.toml") for member in "ab"}
    a, b, c = [await garage.join(member, files.get(member)) for member in "abc"]
    # A member whose file changes before the first start holds no share until all have the new file.
    for agent, share in [(a, 5), (b, 6), (c, 7)]:
        await agent.feed.until(confirmed(members=3, share=share))
    assert await garage.change("add", "f", "--neighbours", "c") == 0
    await garage.broker_log.until("reloaded")
    monkeypatch.setattr(membership_changes, "_REPORT_TIMEOUT", 0.1)
    assert await garage.change("share", "a=0", "f=8") == 2  # refused, as f's agent has not started yet
    monkeypatch.setattr(membership_changes, "_REPORT_TIMEOUT", 120)
    f = await garage.join("f")
    assert await garage.change("share", "a=0", "f=8") == 0
    await agent_log.until("f: fallback: the higher fallback share applies once")
    await f.feed.skip().until(confirmed(members=4, share=3, fallback=0))
    monkeypatch.setattr(membership_changes, "_REPORT_TIMEOUT", 0.2)
    assert await garage.change("remove", "a") == 2  # a still has the old network file

    shutil.copy(garage.file, files["a"])
    await f.feed.until(confirmed(members=4, share=3, fallback=8))
    monkeypatch.setattr(membership_changes, "_REPORT_TIMEOUT", 120)
    assert await garage.change("remove", "a") == 0
    await agent_log.until("a: broker:")
    # Member b's copy of the network file still lists the removed member a. When b reconnects, the broker
    # therefore refuses some of its subscriptions.
    await garage.crash_broker()
    await agent_log.until("may not subscribe")
    await b.feed.skip().until(confirmed(members=3, price=5 / 3))


@pytest.mark.broker
async def test_a_broken_file_is_ignored_and_other_rules_are_named_by_both_sides(make_garage, agent_log):
    garage = make_garage()
    await garage.serve()
    own = shutil.copy(garage.file, garage.root / "own.toml")
    a, _, c = [await garage.join(member, own if member == "c" else None) for member in "abc"]
    own.write_text("name = ")
    await agent_log.until("the previous file stays in force")
    own.write_text(garage.file.read_text().replace("18.0", "30.0"))
    await a.feed.until(lambda each: confirmed(members=2)(each) and "rules" in str(a.problems))
    await c.feed.until(lambda each: "rules" in str(each["reason"]))


@pytest.mark.broker
@pytest.mark.parametrize("server", [pytest.param("mosquitto", marks=pytest.mark.mosquitto)], indirect=True)
async def test_a_separate_mosquitto_admits_a_member_on_sighup(make_garage, server):
    garage = make_garage(scheme="mqtts")
    broker = await garage.start(find_server(server), "-c", garage.folder / "broker/mosquitto.conf")
    await broker.log.until(" running")
    assert await garage.change("add", "f", "--neighbours", "a") == 0
    with pytest.raises(vicinal.UserError, match="agent-f"):
        await garage.join("f")
    broker.send_signal(signal.SIGHUP)
    await broker.log.until("Reloading")
    *_, f = [await garage.join(member) for member in "abcf"]
    await f.feed.until(confirmed(members=4, share=3))
