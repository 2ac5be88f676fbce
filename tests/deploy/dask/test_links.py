"""Agents on Dask workers meet the same ``links`` as in lockstep."""

import json
import shutil
from pathlib import Path

import pytest

from tests.interface import link_agents
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts real processes")]

SCENARIO = """
topology = { generator = "ring", agents = 4 }
record.plot = false

[mechanism]
agent = "link_agents:listen"
links = { loss = 0.2, up = 0.7, delay = [0, 3] }
"""


def test_workers_have_the_losses_of_lockstep(url, capsys, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    shutil.copy(link_agents.__file__, tmp_path)
    Path("links.toml").write_text(SCENARIO)
    results = []
    for mode in (["--lockstep"], ["--workers", url, "--listen", "workers"]):
        assert main(["run", "links.toml", "--json", *mode]) == 0
        results.append(json.loads(capsys.readouterr().out))
    in_lockstep, on_workers = results
    assert on_workers["mode"] == "workers"
    assert on_workers["lost_messages"] == in_lockstep["lost_messages"] > 0
    assert on_workers["values"] == in_lockstep["values"]
