"""Test that user-written mechanisms which rely on the base classes' defaults work with every command."""

import json
import subprocess
import sys
import tomllib
from pathlib import Path

import networkx as nx
import pytest

import vicinal
import vicinal.mechanisms
from tests.interface import authored
from vicinal._cli.entry_point import main
from vicinal.interface import plugins
from vicinal.topologies import ScenarioError

ROOT = Path(__file__).parents[2]
AUCTION = str(ROOT / "docs/examples/auction/auction.toml")


def run(tmp_path, mechanism, values=(1, 2, 3), **options):
    graph, private = nx.path_graph(len(values)), dict(enumerate(values))
    return vicinal.run(
        graph,
        agent=mechanism,
        private=private,
        lockstep=True,
        plot=False,
        out=tmp_path / "run",
        **options,
    )


def deviate(scenario, agent, size, tmp_path, *options):
    out = tmp_path / "deviate"
    main(
        [
            "deviate",
            scenario,
            "--agent",
            agent,
            "--strategy",
            "exaggerate",
            "--size",
            size,
            "--out",
            str(out),
            *options,
        ]
    )
    report = json.loads((out / "deviation.json").read_text())
    (point,) = (point for point in report["points"] if point["size"] == float(size))
    return point["held"][agent], point["gains"][agent]


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_the_highest_bidder_pays_the_second_price_and_check_detects_another(tmp_path, capsys):
    result = vicinal.run(AUCTION, out=tmp_path / "run", plot=False)
    assert isinstance(result, vicinal.Result)
    assert result.passed
    assert result.outcome_table.payment == "payment"
    assert result.outcome_table.rows["a01"] == {"allocation": [1.0], "payment": 7.0}
    assert main(["check", result.run_dir]) == 0
    path = tmp_path / "run/accounts.jsonl"
    accounts = [json.loads(line) for line in path.read_text().splitlines()]
    accounts[1]["result"]["payment"] = 0.0
    path.write_text("".join(json.dumps(account) + "\n" for account in accounts))
    assert main(["check", result.run_dir, "--json"]) == 1
    assert "agent a01 reports payment = 0.0; the replay gives 7.0" in capsys.readouterr().out


@pytest.mark.parametrize("over", ["lockstep", "virtual"])
def test_overbidding_in_a_second_price_auction_loses(over, tmp_path):
    assert deviate(AUCTION, "a02", "2", tmp_path, "--over", over) == (-2.0, -2.0)


@pytest.mark.extended("draws figures")
def test_underbidding_gains_when_agents_pay_their_bids(tmp_path):
    result = run(tmp_path, authored.PayAsBid)
    assert deviate(f"{result.run_dir}/resolved.json", "2", "0.5", tmp_path) == (1.5, 1.5)


def test_the_auction_passes_the_conformance_kit():
    report = vicinal.mechanisms.check_scenario(AUCTION, storms=5)
    assert not report.broken, report


@pytest.mark.extended(but=["0"])
@pytest.mark.parametrize("bid", [0, 4e-9, 4e9])
def test_a_tie_has_one_winner_who_pays_the_bid(bid, tmp_path):
    overrides = {
        "topology": {"generator": "path", "agents": 2},
        "environment.values": {"a00": bid, "a01": bid},
    }
    result = vicinal.run(AUCTION, overrides=overrides, lockstep=True, plot=False, out=tmp_path / "run")
    assert result.passed
    assert (result.allocation, result.payment) == ({"a00": [0.0], "a01": [1.0]}, {"a00": 0.0, "a01": bid})


def test_an_annotated_attribute_is_a_parameter_and_inefficiency_fails_the_run(tmp_path):
    result = run(tmp_path, authored.PostedPrice, rules={"price": 1.5})
    assert (result.welfare, result.optimal_welfare, result.passed) == (5.0, 6.0, False)


@pytest.mark.extended(only=["fees0-True"])
@pytest.mark.parametrize(("fees", "passed"), [((1, 2, 3), True), ((5, 6), False)])
def test_a_judge_returns_a_dataclass_and_results_need_only_their_outcome(fees, passed, tmp_path):
    result = run(tmp_path, authored.Billing, fees)
    assert (result.revenue, result.passed, result.diameter) == (sum(fees), passed, len(fees) - 1)
    assert main(["check", result.run_dir]) == (0 if passed else 1)


@pytest.mark.parametrize(
    ("mechanism", "options", "message"),
    [
        (
            authored.PostedPrice,
            {"values": (1, "2")},
            r"environment\.values\.1: got \"2\"; expected a valid number",
        ),
        (authored.PostedPrice, {"rules": {"prize": 1.0}}, r"mechanism\.prize.*price"),
        (authored.WrongColumn, {}, "has no field 'fee'"),
        (authored.ReservedKey, {}, r"judge\(\) returns 'seconds'"),
    ],
)
def test_the_errors_of_an_author_are_named(mechanism, options, message, tmp_path):
    with pytest.raises((ScenarioError, vicinal.UserError), match=message):
        run(tmp_path, mechanism, **options)


@pytest.mark.extended(but=["maxmin"])
@pytest.mark.parametrize("name", plugins.mechanism_names())
def test_every_bundled_mechanism_declares_an_outcome_that_its_results_fill(name, tmp_path):
    from vicinal.mechanisms.testing import SHAPES, round_number_case

    scenario = round_number_case(name, SHAPES[0]).scenario(1.0, 1.0)
    table = vicinal.run(scenario, lockstep=True, plot=False, out=tmp_path / "run").outcome_table
    for column in table.columns:
        assert any(row[column] is not None for row in table.rows.values())


@pytest.mark.extended("starts another program")
def test_all_exported_names_exist_and_those_for_agents_import_nothing_heavy():
    assert all(getattr(vicinal.mechanisms, name) is not None for name in vicinal.mechanisms.__all__)
    code = "import sys, tests.interface.authored; "
    code += f"print([m for m in sys.modules if m.startswith({plugins.SLOW_IMPORTS})])"
    assert subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True) == "[]\n"


def test_the_version_is_that_of_the_distribution():
    assert vicinal.__version__ == tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]


def two_bidders(mechanism, **settings):
    return {
        "topology": {"edges": [["a", "b"]]},
        "environment": {"values": {"a": 10.0, "b": 5.0}},
        "mechanism": {"name": f"{authored.__name__}:{mechanism}", **settings},
    }


def find_lies(mechanism, tmp_path):
    (tmp_path / "two.json").write_text(json.dumps(two_bidders(mechanism)))
    return vicinal.mechanisms.check_scenario(tmp_path / "two.json", storms=0)["no profitable misreport"]


def test_the_conformance_kit_finds_a_lie_that_pays_only_at_a_middle_size(tmp_path):
    finding = find_lies("FirstPrice", tmp_path)
    assert finding.broken
    assert finding.reason == "a gains 4.5 by scale 0.55"


def test_a_refused_lie_is_reported_and_does_not_change_the_verdict(tmp_path):
    finding = find_lies("RefusesSeven", tmp_path)
    assert not finding.broken
    assert "only a lied, in 16 ways" in finding.reason
    assert "2 more failed, such as scale 0.7 (no bids of seven)" in finding.reason


def test_a_scenarios_own_class_keeps_its_settings_in_a_comparison(caplog):
    table = vicinal.compare(two_bidders("PostedPrice", price=2.0), [authored.PostedPrice], lockstep=True)
    assert list(table["payments"]) == [4.0]
    assert not caplog.text


@pytest.mark.parametrize(
    ("entry", "payments"), [({"name": authored.PostedPrice}, 4), (authored.RefusesSeven, 0)]
)
def test_only_the_scenarios_own_mechanism_inherits_its_settings(entry, payments):
    scenario = two_bidders("PostedPrice", price=2.0)
    assert list(vicinal.compare(scenario, {"other": entry}, lockstep=True)["payments"]) == [payments]


@pytest.mark.extended("draws figures")
def test_efficiency_names_the_users_own_optimum(tmp_path, capsys):
    assert main(["run", AUCTION, "--lockstep", "--out", str(tmp_path / "run")]) == 0
    assert "as good as the mechanism's own optimum()" in " ".join(capsys.readouterr().out.split())
