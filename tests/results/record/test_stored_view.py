"""Test that a run which is displayed from ``view.json`` looks as it does with its mechanism's code."""

import json
import sys
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest

import vicinal
from tests.interface import gossiping
from tests.results.judge.altered_runs import build_scenario
from tests.runner.results import quantity, result_showing
from tests.runner.user_module import user_module as user_module
from vicinal._results.record.measurements.parquet import read_record
from vicinal._results.record.run_files import stored_view
from vicinal._results.record.run_files.code_consent import stored_code_policy
from vicinal._results.record.run_files.stored_code import load_for_display, load_with_code
from vicinal._results.record.run_files.stored_view import (
    StoredMechanism,
    write_final_view,
    write_initial_view,
)
from vicinal.errors import UserError
from vicinal.interface._run_data.record import Record
from vicinal.mechanisms.goods.mechanism import PrivateGoodsMechanism
from vicinal.node._user_code.instance_caches import forget_instances
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    """The scenario and result of a network, whose quantities of links are derived from the record."""
    loaded = load_scenario("network-corn-5", ["stopping.max_rounds=3"])
    return loaded, vicinal.run(loaded, lockstep=True, plot=False, out=tmp_path_factory.mktemp("view") / "run")


def read_mechanism(folder):
    return StoredMechanism(json.loads((folder / "view.json").read_text()))


def test_the_final_view_has_the_checks_quantities_and_series(finished):
    loaded, result = finished
    folder = Path(result.run_dir)
    record = read_record(folder)
    write_final_view(folder, loaded, result, record)
    stored = load_for_display(folder)
    assert type(stored.spec.environment) is type(loaded.spec.environment)
    assert stored.environment.kind == loaded.environment.kind
    assert stored.environment.legend(None).links == list(loaded.environment.legend(loaded.game()).links)
    assert (stored.family.name, stored.family.outcome) == (loaded.family.name, loaded.family.outcome)
    assert stored.family.may_skip_measurements({}) == loaded.family.may_skip_measurements(loaded.rules)
    assert stored.family.checks(None) == result.checks
    assert stored.family.target(None) == result.quantities[0]
    assert any(original.read for original in result.quantities)
    trimmed = loaded.family.trim_record_to_outcome(record, result.as_dict())
    for copy, original in zip(stored.family.quantities(None), result.quantities, strict=True):
        assert replace(copy, read=original.read) == original
        if original.read:
            np.testing.assert_equal(copy.read(), original.read(trimmed, loaded.game(), result.components[0]))


@pytest.mark.parametrize(
    "first", [quantity("x", {}, scale=2.0), quantity("x", {}, targets={"l": [1]}, of="link")]
)
def test_only_a_first_quantity_with_targets_for_agents_is_the_target(tmp_path, first):
    loaded = scenario_from_arguments(build_scenario("private-goods"))
    second = quantity("y", {}, targets={"a": [1]})
    for record in (None, Record()):
        result = result_showing(quantities=[first, replace(second, read=pytest.fail)])
        write_final_view(tmp_path, loaded, result, record)
        stored = read_mechanism(tmp_path)
        assert (stored.target(None), stored.quantities(None)) == (None, [first, second])
    # Earlier versions refuse this key, so it is written only where it is needed.
    written = json.loads((tmp_path / "view.json").read_text())["quantities"]
    assert ("scale" in written[0]) == (first.scale != 1)


def test_a_series_is_derived_for_the_first_component_with_a_result(tmp_path, finished):
    loaded = scenario_from_arguments(build_scenario("private-goods"))
    _, network = finished
    (whole,) = network.components
    read = Mock(return_value=None)
    components = [replace(whole, stranded="too few"), whole]
    result = result_showing(quantities=[quantity("x", {}, read=read)], components=components)
    write_final_view(tmp_path, loaded, result, read_record(network.run_dir))
    assert read.call_args.args[-1] == whole
    assert read_mechanism(tmp_path).quantities(None)[0].read() is None


def test_an_initial_view_leaves_checks_and_quantities_to_the_installed_mechanism(tmp_path, finished):
    loaded, result = finished
    write_initial_view(tmp_path, loaded, live=False)
    stored = read_mechanism(tmp_path)
    assert list(stored.checks(result)) == result.checks
    assert [q.values for q in stored.quantities(result)] == [q.values for q in result.quantities]
    assert stored.outcome is loaded.family.outcome


@pytest.mark.parametrize(
    ("live", "every", "most_agents", "has_target"),
    [(True, 1, 4, True), (False, 1, 4, False), (True, 0, 4, False), (True, 1, 3, False)],
)
def test_a_run_that_can_be_watched_has_its_target(
    tmp_path, monkeypatch, live, every, most_agents, has_target
):
    monkeypatch.setattr(stored_view, "_MAX_TARGET_AGENTS", most_agents)
    loaded = scenario_from_arguments(build_scenario("private-goods"), overrides={"record.every": every})
    write_initial_view(tmp_path, loaded, live=live)
    assert (read_mechanism(tmp_path).target(None) is not None) == has_target


def test_an_expected_answer_is_stored_before_any_run(tmp_path):
    loaded = scenario_from_arguments([("a", "b")], agent=gossiping.exact, expected=2.5)
    write_initial_view(tmp_path, loaded, live=False)
    assert read_mechanism(tmp_path).target(None).targets == {"a": [2.5], "b": [2.5]}


def test_a_view_of_a_later_format_is_refused(tmp_path):
    (tmp_path / "resolved.json").write_text("{}")
    (tmp_path / "view.json").write_text('{"format": 2}')
    with pytest.raises(UserError, match="format 2"):
        load_for_display(tmp_path)


GIFT = """
from vicinal.mechanisms import Allocation, DirectMechanism
class Gift(DirectMechanism[float]):
    amount: float = 1.0
    def protocol(self, agent, own, routes):
        yield Say(None)
        return Allocation([self.amount])
    def utility(self, own, allocation):
        return own * allocation[0]
"""


def test_the_users_class_is_needed_only_if_its_run_has_no_view_and_no_result(user_module, tmp_path):
    mechanism = {"name": user_module(GIFT).Gift, "amount": 2.0}
    loaded = scenario_from_arguments([("a", "b")], agent=mechanism, private={"a": 1.0, "b": 2.0})
    folder = tmp_path / "run"
    vicinal.run(loaded, lockstep=True, plot=False, out=folder)
    write_initial_view(folder, loaded, live=False)
    original = loaded.family
    # As on another machine, the class cannot be imported.
    module = sys.modules.pop(mechanism["name"].__module__)
    Path(module.__file__).unlink()
    forget_instances()
    with stored_code_policy(no_code=True):
        stored = load_for_display(folder)
        assert (stored.family.name, stored.family.outcome) == (original.name, original.outcome)
        assert stored.spec.mechanism.amount == 2
        (folder / "view.json").unlink()
        assert load_for_display(folder).family.name == vicinal.open_run(folder).mechanism
        (folder / "result.json").unlink()
        with pytest.raises(UserError, match="no-code"):
            load_for_display(folder)


def test_a_run_of_a_bundled_mechanism_needs_no_stored_code(tmp_path, finished):
    loaded, _ = finished
    (tmp_path / "resolved.json").write_text(json.dumps(loaded.resolved()))
    assert load_with_code(tmp_path).family is load_for_display(tmp_path).family is loaded.family
    (tmp_path / "resolved.json").write_text("{")
    with pytest.raises(UserError, match=r"resolved\.json"):
        load_with_code(tmp_path)


class AnyName(PrivateGoodsMechanism.section):
    name: str


class GoodsWithoutPrices(PrivateGoodsMechanism):
    section = AnyName
    outcome = replace(PrivateGoodsMechanism.outcome, extra=())


def test_a_subclass_is_displayed_like_its_base_until_its_own_outcome_is_stored(tmp_path):
    loaded = scenario_from_arguments(build_scenario("private-goods"), agent=GoodsWithoutPrices)
    write_initial_view(tmp_path, loaded, live=False)
    assert read_mechanism(tmp_path).outcome == PrivateGoodsMechanism.outcome
    write_final_view(tmp_path, loaded, result_showing(), None)
    assert read_mechanism(tmp_path).outcome == GoodsWithoutPrices.outcome
