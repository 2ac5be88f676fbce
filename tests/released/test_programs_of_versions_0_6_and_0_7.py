"""Test unusual programs and data of versions 0.6.0 and 0.7.0."""

import sys
from pathlib import Path

import numpy as np
import pytest

import vicinal
from vicinal.mechanisms import Allocation, DirectMechanism
from vicinal.node.consensus.flooding import set_flooding


def test_the_error_of_an_agent_that_returned_early_ends_with_its_record():
    result = vicinal.open_run(Path(__file__).parent / "7dbc8e6f/early-return")
    errors = vicinal.plot(result, x="rounds").axes[0].lines[0].get_ydata()
    # The last agent halves its error in each of 40 rounds. The first one stopped at 1/8, and returned 0.
    assert errors[-1] == pytest.approx(0.5**39)


class ListedSlots(DirectMechanism[float]):
    clicks: list[float] = np.array([1.0, 0.5])

    def protocol(self, agent, value, routes):
        reports = yield from set_flooding(agent, (value,), routes.neighbours, routes.diameter)
        return Allocation([self.clicks[sorted(reports, key=reports.get, reverse=True).index(agent)]])

    def utility(self, value, allocation):
        return value * allocation[0]


class FixedSlots(ListedSlots):
    clicks: tuple[float, ...] = np.array([1.0, 0.5])


@pytest.mark.parametrize("mechanism", [ListedSlots, FixedSlots])
def test_a_setting_whose_default_is_an_array_can_be_set(mechanism, tmp_path):
    problem = {"mechanism": mechanism, "private": {"a": 1.0, "b": 2.0}, "rules": {"clicks": [0.8, 0.2]}}
    vicinal.run([("a", "b")], lockstep=True, plot=False, out=tmp_path / "run", **problem)
    assert {agent: list(x) for agent, x in vicinal.open_run(tmp_path / "run").allocation.items()} == {
        "a": [0.2],
        "b": [0.8],
    }


TRAINING = """
from pathlib import Path
from vicinal.mechanisms import Say

def train(config):
    yield Say(1.0)
    if config.agent == "a":
        name = config.rules["name"] if config.seed else "seed"
        (Path(__file__).parent / "models" / f"{name}{config.seed}.txt").write_text("trained")
    return 1.0
"""


@pytest.fixture
def checkpoints(tmp_path, monkeypatch):
    """Write a scenario that includes the checkpoints of an earlier sweep."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("models").mkdir()
    for name in ("seed0", "seed1", "start1"):
        Path("models", f"{name}.txt").write_text("old")
    Path("checkpointing.py").write_text(TRAINING)
    Path("train.toml").write_text(
        'include = ["models"]\ntopology.edges = [["a", "b"]]\n'
        'mechanism = { name = "protocol", function = "checkpointing:train", expected = 1 }'
    )
    yield
    del sys.modules["checkpointing"]


def test_a_sweep_may_write_the_checkpoint_of_each_seed_again(checkpoints, caplog):
    assert len(vicinal.sweep("train.toml", {"mechanism.rules.name": ["seed"]}, seeds=2, lockstep=True)) == 2
    assert "The same holds for models/seed1.txt" in caplog.text


def test_a_file_with_another_name_still_stops_the_sweep(checkpoints):
    with pytest.raises(vicinal.UserError, match=r"start1\.txt"):
        vicinal.sweep("train.toml", {"mechanism.rules.name": ["start"]}, seeds=2, lockstep=True)
