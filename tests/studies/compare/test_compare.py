"""Test ``vicinal.compare`` against closed-form optima, and test that different mechanisms accept the same
utility parameters.
"""

import math

import pytest

import vicinal
from tests.studies.deviate.textbook import EqualShares, FirstPrice
from vicinal.interface import plugins
from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api import from_python

EDGES = [(0, 1), (1, 2)]


def compare(utilities, mechanisms=None, capacity=6, **options):
    table = dict(enumerate(utilities))
    return vicinal.compare(EDGES, mechanisms, utilities=table, capacities=[capacity], **options).set_index(
        "mechanism"
    )


def test_every_mechanism_has_numbers_or_a_reason(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = compare([{"theta": -0.5, "sigma": sigma} for sigma in (1, 8, 10)])
    assert sorted(rows.index) == sorted(plugins.mechanism_names())
    assert (rows.welfare.isna() == rows.reason.notna()).all()
    # The three agents get the shares 0, 2 and 4, which give them the utilities 0, 14 and 32.
    for name in ("private-goods", "summary", "linear"):
        assert (rows.welfare[name], rows.gini[name]) == pytest.approx((46, 64 / 138))
        assert rows.bytes[name] > 0
    assert "no edge between 2 and 0" in rows.reason["maxmin"]
    assert "increasing" in rows.reason["unicast"]
    assert list(tmp_path.iterdir()) == []


def test_equal_shares_are_valued_with_the_utilities():
    utilities = {i: {"theta": -0.5, "sigma": sigma} for i, sigma in enumerate((1, 8, 10))}
    rows = vicinal.compare([(0, 1), (0, 2)], ["maxmin", "summary"], utilities=utilities, capacities=[6])
    assert list(rows.welfare) == pytest.approx([0 + 14 + 18, 46])


@pytest.mark.extended(but=["EqualShares"])
@pytest.mark.parametrize("own", [EqualShares, "tests.studies.deviate.textbook:EqualShares"])
def test_a_one_class_mechanism_stands_beside_a_bundled_one(own):
    utilities = [{"theta": -0.5, "sigma": sigma} for sigma in (1, 8, 10)]
    mechanisms = {"own": own, "half": {"name": own, "capacity": 3}, "market": "summary"}
    scenario = {
        "topology": {"edges": EDGES},
        "environment": {"capacities": [6], "floor": 0},
        "utilities": {"agents": {str(i): own for i, own in enumerate(utilities)}},
    }
    for rows in (compare(utilities, mechanisms), vicinal.compare(scenario, mechanisms, lockstep=True)):
        assert list(rows.welfare) == pytest.approx([0 + 14 + 18, 0.5 + 7.5 + 9.5, 46])


def test_a_one_class_mechanism_may_get_other_inputs(caplog):
    utilities = [{"theta": -0.5, "sigma": sigma} for sigma in (1, 8, 10)]
    rows = compare(utilities, ["summary", FirstPrice], private={0: 1.0, 1: 8.0, 2: 10.0})
    assert (rows.welfare["FirstPrice"], rows.payments["FirstPrice"], rows.passed.all()) == (10, 10, True)
    assert "FirstPrice has no annotated attribute capacities or capacity" in caplog.text


@pytest.mark.extended("takes over a quarter of a second")
def test_a_scenario_of_a_one_class_mechanism_has_its_own_row():
    rows = vicinal.compare("fair-unequal-3", lockstep=True).dropna(subset="welfare")
    assert list(rows.mechanism) == ["vicinal.mechanisms:FairSharing"]


def test_variants_have_labels_and_their_runs_can_be_kept(tmp_path):
    variants = {"strong": "unicast", "weak": {"name": "unicast", "balance": "weak"}}
    rows = compare([{"w": w} for w in (2, 3, 4)], variants, lockstep=True, out=tmp_path)
    assert list(rows.welfare) == pytest.approx([sum(w * math.log(w) for w in (2, 3, 4))] * 2)
    assert list(rows.payments) == pytest.approx([0, 6], abs=1e-4)  # the price is 1
    assert vicinal.open_run(tmp_path / "weak").rounds == rows.rounds["weak"]


@pytest.mark.parametrize(
    ("pairs", "welfare"), [([(0, 1), (0, 1), (0, 2)], 2), ([(-1, 2), (-1, 2), (-2, 4)], 2.4)]
)
def test_fair_sharing_reads_quadratic_utilities(pairs, welfare):
    rows = compare([{"sigma": s, "theta": t} for t, s in pairs], ["clarke", "summary"], 1, lockstep=True)
    assert list(rows.welfare) == pytest.approx([welfare] * 2)


def test_a_scenario_defines_the_welfare_of_all_rows():
    rows = vicinal.compare("trading-lie-5", ["maxmin", "trading-post"], lockstep=True)
    assert list(rows.welfare) == pytest.approx([0.5, (0.6**3 * 0.4**2) ** 0.2])


def test_a_mechanism_that_would_ignore_floors_does_not_apply():
    rows = compare([{"theta": -0.5, "sigma": s, "floor": 1} for s in (1, 8, 10)], ["summary", "linear"])
    assert rows.welfare["summary"] == pytest.approx(40.25)  # the shares are 1, 1.5 and 3.5
    assert "floor" in rows.reason["linear"]


def test_mistakes_raise():
    with pytest.raises(vicinal.UserError, match="mean clarke"):
        compare([], ["vcg"])
    with pytest.raises(vicinal.UserError, match="no mechanism accepts"):
        compare([{"theta": -1, "sigm": 2}] * 3)


def test_a_market_reads_both_spellings():
    def load(consumer):
        supplier = {"capacity": 1.0, "cost": {"form": "quadratic", "slope": 1.0}}
        return from_python.scenario_from_arguments(
            EDGES, agent="proportional-gossip", utilities={0: consumer, 1: supplier, 2: supplier}
        ).hash

    assert load({"w": 2.0, "s": 3.0}) == load({"valuation": {"form": "log", "weight": 2.0, "scale": 3.0}})
    assert load({"theta": 0, "sigma": 2.0}) == load({"valuation": {"form": "linear", "slope": 2.0}})
    with pytest.raises(ScenarioError, match="rises from"):
        load({"theta": -1, "sigma": 0.0})


def test_an_environment_that_loses_the_floor_of_a_shared_capacity_gets_a_notice(caplog):
    utilities = [{"theta": -1.0, "sigma": sigma} for sigma in (8.0, 9.0, 10.0)]
    compare(
        utilities, ["summary"], environment={"ceiling": 4.0, "floor": 0.0, "at_most": True}, lockstep=True
    )
    assert "to keep them" not in caplog.text
    compare(utilities, ["summary"], environment={"ceiling": 4.0}, lockstep=True)
    assert "add {'floor': 0.0, 'at_most': True} to keep them" in caplog.text
