"""Test the table of a dynamic game's equilibrium against closed forms, in the result, terminal and export."""

import csv
import io

import pytest

from tests.mechanisms.dynamic.games import play_and_judge
from tests.mechanisms.dynamic.test_histories import REPUTATION, load_pair
from vicinal._cli.entry_point import main

INSPECTION = """
topology.edges = [["boss", "worker"]]
mechanism.name = "dynamic-game"

[environment]
kind = "typed-game"
stages = 1

[environment.players.boss]
types = ["plain"]
actions = ["inspect", "trust"]
prior = [1.0]
rewards = [[[[1.0, -1.0], [2.0, -4.0]]]]

[environment.players.worker]
types = ["plain"]
actions = ["work", "shirk"]
prior = [1.0]
rewards = [[[[2.0, 0.0], [2.0, 3.0]]]]
"""


def test_the_inspection_game_prints_and_exports_its_mixed_equilibrium(tmp_path, capsys):
    scenario, folder = tmp_path / "inspection.toml", str(tmp_path / "run")
    scenario.write_text(INSPECTION)
    assert main(["run", str(scenario), "--lockstep", "--out", folder]) == 0
    printed = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
    assert "1 boss plain 1 inspect 0.3333, trust 0.6667 0.50" in printed
    assert "1 worker plain 1 work 0.75, shirk 0.25 2.00" in printed

    assert main(["export", folder, "--table", "equilibrium"]) == 0
    rows = list(csv.DictReader(io.StringIO(capsys.readouterr().out)))
    probabilities = {row["action"]: float(row["probability"]) for row in rows}
    assert probabilities == pytest.approx({"inspect": 1 / 3, "trust": 2 / 3, "work": 3 / 4, "shirk": 1 / 4})

    assert main(["export", folder]) == 0
    assert capsys.readouterr().out.splitlines()[0] == "agent,role,action.1,payoff"


@pytest.mark.extended("takes over a quarter of a second")
def test_a_game_that_is_solved_by_history_shows_the_strategies_after_the_actions_taken():
    players = REPUTATION["players"] | {"a": REPUTATION["players"]["a"] | {"type": "tough"}}
    result = play_and_judge(load_pair(REPUTATION | {"players": players}, refine=1))
    rows = {(row["stage"], row["type"], row["action"]): row for row in result.numbers["equilibrium"]}
    # Every action has a small positive probability in such a solution.
    assert rows[1, "weak", "fight"]["probability"] == pytest.approx(0.25, abs=1e-5)
    assert rows[2, "weak", "fight"]["belief"] == pytest.approx(0.5, abs=1e-5)
    assert rows[2, "only", "out"]["probability"] == pytest.approx(0.5 / 0.9, abs=1e-5)
    assert rows[2, "tough", "fight"]["expected_payoff"] == pytest.approx(1 + 1 / 0.9, abs=1e-4)
    assert result.expected_payoffs["a"] == pytest.approx({"weak": 0.0, "tough": 1 + 1.9}, abs=1e-4)


def test_expected_payoffs_include_the_discounted_later_stages():
    game = {"kind": "contribution", "costs": [1.2, 0.2], "prior": [0.4, 0.6], "stages": 2, "delta": 0.9}
    result = play_and_judge(load_pair(game))
    # A low cost contributes twice. A high cost gets the good whenever the other's cost is low.
    expected = pytest.approx({"cost 1.2": 0.6 * 1.9, "cost 0.2": 0.8 * 1.9})
    assert result.expected_payoffs == {"a": expected, "b": expected}
