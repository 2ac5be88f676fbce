"""Test which problem each mechanism of a comparison gets, and what its row says."""

import json
from itertools import product
from unittest.mock import Mock

import pytest

import vicinal
from tests.studies.deviate.textbook import EqualShares, FirstPrice, SecondPrice
from vicinal._studies.compare import compare as _compare
from vicinal.topologies._python_api.from_python import scenario_from_arguments

STAR = [("a", "b"), ("a", "c")]
BIDS = {"a": 1.0, "b": 8.0, "c": 10.0}
UTILITIES = {i: {"theta": -0.5, "sigma": sigma} for i, sigma in BIDS.items()}


class SeveralGoods(EqualShares):
    capacities: list[float]


def compare(source, mechanisms, **arguments):
    options = {"lockstep": True, "library": "pyarrow", **arguments}
    return {row["mechanism"]: row for row in vicinal.compare(source, mechanisms, **options).to_pylist()}


@pytest.fixture
def measure(monkeypatch):
    """Let every run fail at once, so that only its scenario is seen."""
    failing = Mock(side_effect=vicinal.RunFailed("stopped"))
    monkeypatch.setattr(_compare, "measure_scenario", failing)
    return failing


def list_posed(measure):
    return [call.args[0] for call in measure.call_args_list]


@pytest.mark.parametrize(
    ("values", "has_index"),
    [([0.5, 0.0, 0.25], True), ([5, -1e-12, 2], True), ([5, -1, 2], False), ([0] * 3, False)],
)
def test_the_gini_index_is_half_the_relative_mean_difference_of_utilities(values, has_index):
    private = {i: {"theta": 0, "sigma": x} for i, x in zip("abc", values, strict=True)}
    (row,) = compare(STAR, [EqualShares], private=private, capacities=3).values()
    differences = sum(abs(x - y) for x, y in product(values, repeat=2))
    assert row["gini"] == (pytest.approx(differences / (2 * 3 * sum(values))) if has_index else None)
    assert (row["welfare"], row["passed"], row["reason"]) == (pytest.approx(sum(values)), True, None)


def test_a_row_that_no_check_supports_gets_a_notice(caplog):
    assert compare(STAR, [SecondPrice], private=BIDS)["SecondPrice"]["payments"] == 8
    assert ["not checked" in text for text in caplog.messages] == [True]
    caplog.clear()
    assert compare(STAR, "summary", utilities=UTILITIES, capacities=6)["summary"]["passed"]
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("mechanisms", "arguments", "cause"),
    [
        ([], {}, "empty"),
        (["summary", {"name": "summary"}], {}, "twice"),
        ([{"name": "sumary"}], {}, "got 'sumary'"),
        (["summary"], {"private": BIDS}, "without a DirectMechanism"),
        (["unicast", "maxmin", "consensus"], {}, r"problem:\n  unicast: .*increasing.*$"),
        (["unicast", {"name": FirstPrice, "typo": 1}], {}, "FirstPrice: .*typo"),
    ],
)
def test_a_comparison_without_a_valid_mechanism_is_refused(mechanisms, arguments, cause):
    with pytest.raises(vicinal.UserError, match=cause):
        compare(STAR, mechanisms, utilities=UTILITIES, capacities=6, **arguments)


def test_a_scenario_of_another_kind_gives_the_reason():
    with pytest.raises(vicinal.UserError, match="consensus: solves another kind"):
        compare("star-9", ["consensus"])


@pytest.mark.parametrize(
    ("arguments", "kinds"),
    [
        ({"utilities": UTILITIES, "capacities": 6}, 2),
        ({"utilities": UTILITIES, "capacities": {"gas": 6}}, 2),
        ({"utilities": UTILITIES, "capacities": [6, 7]}, 1),
        ({"utilities": UTILITIES, "capacities": 6, "environment": {"floor": 1}}, 1),
        ({"utilities": UTILITIES, "overrides": {"environment.capacities": [6]}}, 1),
    ],
)
def test_only_utilities_with_one_capacity_are_offered_to_other_environments(
    measure, caplog, arguments, kinds
):
    rows = compare(STAR, ["summary", "maxmin", "consensus"], **arguments)
    assert len({loaded.environment.kind for loaded in list_posed(measure)}) == kinds
    assert bool(list_posed(measure)[0].spec.environment.at_most) == (kinds == 2)
    assert (rows["summary"]["passed"], rows["summary"]["reason"]) == (False, "stopped")
    assert "another kind" in rows["consensus"]["reason"]
    assert ("to keep them" in caplog.text) == ("environment" in arguments)


def test_the_first_mechanism_sets_the_kind_of_problem_on_a_graph(measure):
    compare(STAR, [{"name": "consensus", "primitive": "ratio"}, "summary"], utilities=BIDS)
    assert [loaded.family.name for loaded in list_posed(measure)] == ["consensus"]


def test_without_names_a_graph_gets_the_default_problem(measure):
    rows = compare(STAR, None, utilities=UTILITIES, capacities=[6, 7])
    assert list(rows)[:2] == ["private-goods", "summary"]


def test_the_scenarios_mechanism_keeps_its_settings_under_any_label(measure):
    mechanisms = {
        "own": "private-goods",
        "other": {"name": "private-goods"},
        "invalid": {"name": "summary", "typo": 1},
    }
    overrides = {"mechanism.parameters": "eta", "environment.eta": 30.0}
    rows = compare("star-9", mechanisms, overrides=overrides, gain=True)
    own, other = list_posed(measure)
    assert (own.spec.mechanism.parameters, other.private) == ("eta", own.private)
    assert other.spec.mechanism.parameters == "eta"
    assert "typo" in rows["invalid"]["reason"]
    assert rows["own"]["gain"] is None


def test_a_scenario_of_the_users_class_keeps_its_settings_and_inputs_unless_others_are_given(measure):
    auction = scenario_from_arguments(STAR, agent={"name": FirstPrice, "reserve": 2.0}, private=BIDS)
    assert next(iter(compare(auction, None))).endswith(":FirstPrice")
    compare(auction, [FirstPrice, f"{SecondPrice.__module__}:SecondPrice"])
    compare(auction, [SecondPrice], private=dict.fromkeys("abc", 4.0))
    posed = list_posed(measure)
    assert [getattr(loaded.spec.mechanism, "reserve", None) for loaded in posed] == [2, 2, None, None]
    assert [loaded.private == auction.private for loaded in posed] == [True, True, True, False]


def test_a_users_class_gets_several_capacities_and_vectors_whole(measure):
    utilities = {i: {"theta": [-0.5, -1.0], "sigma": [x, 2.0]} for i, x in BIDS.items()}
    goods = scenario_from_arguments(STAR, utilities=utilities, capacities=[6.0, 7.0], seed=5)
    compare(goods, [SeveralGoods])
    compare(STAR, [SeveralGoods], utilities=utilities, capacities={"gas": 6.0, "oil": 7.0}, seed=5)
    assert measure.call_count == 2
    for loaded in list_posed(measure):
        assert (list(loaded.spec.mechanism.capacities), loaded.spec.mechanism.capacity) == ([6, 7], 1)
        assert (loaded.spec.environment.values, loaded.spec.seed) == (utilities, 5)


def test_a_large_problem_is_checked_and_run_in_lockstep(measure, monkeypatch):
    require = Mock()
    monkeypatch.setattr(_compare._limits, "switches_to_lockstep", lambda *_: True)
    monkeypatch.setattr(_compare._limits, "require_within_limits", require)
    compare(STAR, [SecondPrice], private=BIDS, lockstep=False)
    assert require.call_args.args[1].mode == "lockstep"
    assert measure.call_args.kwargs["lockstep"]


def test_a_mechanism_that_reads_no_floors_does_not_compete_with_one_that_obeys_them(measure):
    utilities = {i: {**own, "floor": 1} for i, own in UTILITIES.items()}
    rows = compare(STAR, ["summary", "maxmin"], utilities=utilities, capacities=6)
    assert [loaded.family.name for loaded in list_posed(measure)] == ["summary"]
    assert "floors" in rows["maxmin"]["reason"]


def test_a_scenario_keeps_its_kind_of_problem_when_its_inputs_are_replaced(measure):
    scenario = {"topology": {"edges": STAR}, "environment": {"capacities": [1]}, "utilities": {"seed": 0}}
    rows = compare(scenario, ["maxmin", "summary", EqualShares], utilities=UTILITIES, capacities=6)
    assert "another kind" in rows["maxmin"]["reason"]
    compare(scenario, [EqualShares], capacities=7)
    assert [loaded.spec.mechanism.capacity for loaded in list_posed(measure)[1:]] == [6, 7]


def test_a_class_beside_the_scenarios_file_gets_its_problem(measure, tmp_path):
    (tmp_path / "beside.py").write_text(f"from {__name__} import EqualShares\nclass Own(EqualShares): pass")
    utilities = {i: {"w": x, "s": 1.0} for i, x in BIDS.items()}
    loaded = scenario_from_arguments(STAR, agent="unicast", utilities=utilities, capacities=6)
    (tmp_path / "s.json").write_text(json.dumps(loaded.resolved()))
    compare(tmp_path / "s.json", ["beside:Own"])
    (posed,) = list_posed(measure)
    assert posed.spec.environment.values.keys() == BIDS.keys()


def test_a_mechanism_without_allocations_has_neither_welfare_nor_gini_index():
    (row,) = compare(STAR, [{"name": "consensus", "primitive": "minimum"}], utilities=BIDS).values()
    assert (row["passed"], row["welfare"], row["gini"]) == (True, None, None)


def test_a_notice_about_the_problem_names_every_mechanism_that_gets_it(measure, caplog):
    compare([*STAR, ("a", "a")], ["summary", "private-goods"], utilities=UTILITIES, capacities=6)
    assert [text.partition(":")[0] for text in caplog.messages] == ["summary, private-goods"]
