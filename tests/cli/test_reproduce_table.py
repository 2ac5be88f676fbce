"""Test that ``vicinal reproduce`` keeps vicinal's own expectations apart from what a paper prints."""

import json

from vicinal._cli.entry_point import main
from vicinal.mechanisms.apex._experiments.reproduction import figure
from vicinal.mechanisms.apex._experiments.reproduction.cases import REFERENCE_DISTANCES
from vicinal.mechanisms.proportional._experiments.reproduction.verdicts import evaluate_claims


def test_own_expectations_have_a_table_and_a_count_of_their_own(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(figure, "plot_equilibrium_distances", lambda rows, path: None)
    monkeypatch.setenv("COLUMNS", "200")
    agents, rounds = next(iter(REFERENCE_DISTANCES))
    rows = [
        {"what": "theorem5", "found": {"found": 1, "residual": 1e-12}},
        {"what": "compromise", "found": {"chance": 0.999}},
        {"what": "delta", "agents": agents, "rounds": rounds, "found": {"delta": 0.9}},
    ]
    (tmp_path / "measured.json").write_text(json.dumps(rows))
    assert main(["reproduce", "apex", "--from", str(tmp_path)]) == 1
    published, own = capsys.readouterr().out.split("vicinal's own expectations")
    assert "Theorem 5" in published
    assert "compromise" not in published
    assert "compromise" in own
    assert "published: 1 same, 0 differ, 0 open\nvicinal's own: 1 met, 1 missed" in own

    first = json.loads((tmp_path / "table.json").read_text())[0]
    assert (first["published"], first["verdict"], first["own_reference"]) == ("above 0.99", "same", True)


def test_theorem_6_of_the_two_sided_markets_is_open():
    assert [claim.verdict for claim in evaluate_claims([]) if claim.where == "Theorem 6"] == ["open"]
