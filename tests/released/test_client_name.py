"""Test that stored data may call the default MQTT client gmqtt, and that a user's scenario may not."""

import asyncio
import json
import shutil

import pytest

from tests.released.stored import HERE
from tests.runner.check.test_probe import RUN, told, users
from tests.show.page.followed_runs import open_follower
from vicinal._results.record.run_files.directory import mark_run_live
from vicinal._standing.operator.network_folder import read_editable_network
from vicinal.broker import access
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.interface.errors import ScenarioError
from vicinal.node._process.standalone import read_start_message
from vicinal.runner._check.permission_probe import probe_running_broker
from vicinal.topologies import load_scenario

LAB = HERE / "fc5f69a4/machines"
RUN_WITH_GMQTT = HERE / "04bfc9af/runs/gossip"


def test_a_stored_run_gets_the_default_client_and_keeps_its_hash():
    run = RUN_WITH_GMQTT
    assert '"client": "gmqtt"' in (run / "resolved.json").read_text()
    loaded = load_scenario(run / "resolved.json")
    assert loaded.spec.broker.client == "builtin"
    assert loaded.hash == json.loads((run / "meta.json").read_text())["hash"]


def test_a_stored_start_message_gets_the_default_client():
    assert read_start_message(LAB / "agent-pi1/no-secrets/part.json")["client"] == "builtin"


def test_a_scenario_that_names_gmqtt_loads_only_in_the_directory_of_its_run(tmp_path):
    file = tmp_path / "scenario.toml"
    text = load_scenario("star-9").text
    file.write_text(f'broker.client = "gmqtt"\n{text}')
    with pytest.raises(ScenarioError, match=r"broker.client.*did you mean builtin"):
        load_scenario(file)
    assert load_scenario(file, ["broker.client=builtin"]).spec.broker.client == "builtin"
    shutil.copy(RUN_WITH_GMQTT / "meta.json", tmp_path)
    assert load_scenario(file).spec.broker.client == "builtin"


def test_the_network_in_an_operator_s_folder_gets_the_default_client(tmp_path):
    stored = (HERE / "5b867e62/network/operator/network.toml").read_text()
    file = tmp_path / "network.toml"
    file.write_text(stored.replace("[broker]\n", '[broker]\nclient = "gmqtt"\n'))
    network, data = read_editable_network(file, is_stored=True)
    assert data["broker"]["client"] == "gmqtt"
    assert network.broker.client == "builtin"


@pytest.mark.broker
async def test_the_probe_takes_access_files_that_name_gmqtt():
    ring = load_scenario("ring-12", ["topology.agents=5"])
    grants = {agent: user.grant for agent, user in users(ring).items()}
    witness = access.recorder_grant(RUN)
    files = [start | {"client": "gmqtt"} for start in told(ring, grants, ["a00", "a02"])]
    files.append({"client": "gmqtt", "recorder": {"user": witness.user, "password": witness.password}})
    async with EmbeddedBroker([*grants.values(), witness]) as broker:
        assert (await probe_running_broker(ring, broker.address, files)).verdict == "pass"


@pytest.mark.broker
async def test_the_page_follows_a_live_run_that_names_gmqtt(tmp_path, monkeypatch):
    grant = access.recorder_grant("run")
    observer = {"user": grant.user, "password": grant.password, "client_id": "page"}
    async with EmbeddedBroker([grant]) as broker:
        mark_run_live(tmp_path, client="gmqtt", broker=broker.address.place(), observer=observer)
        follower = open_follower(tmp_path)
        reports = asyncio.Queue()
        monkeypatch.setattr(follower, "_heard", reports.put_nowait)
        await follower._poll_directory()
        try:
            is_connected = await asyncio.wait_for(reports.get(), 20)
        finally:
            await follower._stop_listening()
    assert is_connected
