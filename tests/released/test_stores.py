"""Test that the stores of agents who were killed under a release are still read."""

import asyncio
import dataclasses
import json

import pytest

from tests.released.stored import HERE, copy_stored, name_stored, run_python
from vicinal.broker import topics
from vicinal.broker.access import agent_grant
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.node._driver.store import DiskStore, _decode_intact_entries

SNAPSHOTS = sorted(HERE.glob("*/stores/**/snapshot"))
VALUES = sorted(HERE.glob("*/stores/**/values"))


def open_store(file):
    """Return the store that holds a file, for the agent that wrote it."""
    (entry,), _ = _decode_intact_entries(file.read_bytes())
    return DiskStore(file.parent, identity=entry[1], sync=False)


def test_the_samples_have_both_kinds_of_store():
    assert SNAPSHOTS
    assert VALUES


@pytest.mark.parametrize("file", SNAPSHOTS, ids=name_stored)
def test_the_state_of_an_agent_in_rounds_is_read(file):
    incarnation, saved = open_store(file).load()
    assert incarnation >= 0
    assert saved.round + len(saved.log) > 0


@pytest.mark.parametrize("file", VALUES, ids=name_stored)
def test_the_values_of_an_async_agent_are_read(file):
    assert open_store(file).load_values()


async def resume(folder, stores):
    """Start the agents again from their stores and their start message, and return their values."""
    start = json.loads((folder / stores / "part.json").read_text())
    grants = []
    for agent in start["agents"]:
        part = agent["part"]
        grant = agent_grant(start["run"], part["agent"], part["hears"], part["heard_by"])
        report = topics.report(start["run"], part["agent"])
        grants.append(dataclasses.replace(grant, publish=(*grant.publish, report)))
        agent["access"]["password"] = grant.password
    ids = [agent["part"]["agent"] for agent in start["agents"]]
    async with EmbeddedBroker(grants) as broker:
        start["broker"] = {"host": "127.0.0.1", "port": broker.address.port, "tls": False}
        start["broker"] |= dict.fromkeys(("ca", "cert", "key"))
        start |= {"stores": {agent: f"{stores}/{agent}" for agent in ids}, "import_path": ["."]}
        (folder / "part.json").write_text(json.dumps(start))
        printed = await asyncio.to_thread(
            run_python, "-m", "vicinal.node", "--part", "part.json", folder=folder
        )
    reports = [report for report in map(json.loads, printed.splitlines()) if report["type"] == "result"]
    return {report["agent"]: report["result"]["value"] for report in reports}


@pytest.mark.processes
@pytest.mark.extended("starts a broker and agents")
@pytest.mark.parametrize(
    ("release", "stores", "values"),
    [
        # The keys of these stores are numbers and tuples. The agents sum the even and the odd rounds.
        ("f49c36e2", "rounds", {agent: [True, 2450, 2500] for agent in ("10", "2")}),
        ("f49c36e2", "async", {"10": True, "2": True}),
        # 2 hears the weight 3 in 100 rounds, and the weight 5 in the 10 before 7 returned.
        ("4ed478c9", "rounds", {"10": [True, 300], "2": [True, 350], "7": "early"}),
        ("4ed478c9", "async", {"10": True, "2": True}),
        # These stores hold the user's classes. Each agent hears the waves 0 to 99.
        ("672c636e", "rounds", {agent: [True, 4950, True] for agent in ("10", "2")}),
        ("672c636e", "async", {"10": True, "2": True}),
        # These hold classes that were not declared, exact numbers, and dates and tuples as keys.
        ("82f5ac64", "async", {"10": True, "2": True}),
        # These hold a class of attrs, a sparse array and a frame with two levels. Each agent hears 0 to 99.
        ("ec9d7ee8", "rounds", {agent: [True, 4950, True] for agent in ("10", "2")}),
        ("ec9d7ee8", "async", {"10": True, "2": True}),
    ],
)
async def test_a_user_s_agents_find_what_they_have_stored(release, stores, values, tmp_path):
    copy_stored(f"{release}/inputs", tmp_path)
    copy_stored(f"{release}/stores", tmp_path / "stores")
    assert await resume(tmp_path, f"stores/{stores}") == values
