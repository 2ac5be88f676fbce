"""Test that a run, ``vicinal check`` and ``vicinal simulate`` judge alike."""

import json
from dataclasses import replace

import numpy as np
import pytest

import vicinal
from tests.results.judge.altered_runs import play_whole
from tests.results.judge.test_altered_outcomes import MECHANISMS, list_outcome_fields
from vicinal._cli import entry_point
from vicinal._studies.simulate.cases import generate_case
from vicinal._studies.simulate.instances import INSTANCES_PER_TOPOLOGY, build_instance

pytest.importorskip("cvxpy", reason="the convex program of `vicinal check`")

GOODS_AND_NETWORKS = ["private-goods", "public-goods", "summary", "unicast", "multicast", "linear"]


def simulate_with_error(instance, field):
    """Return what ``simulate`` says if one agent's number is off by a third of the largest, or by 0.3."""
    results = dict(instance.reference_run().results)
    sizes = {i: np.abs(getattr(result, field)).max(initial=0.0) for i, result in results.items()}
    agent = max(sizes, key=sizes.get)
    wrong = np.add(getattr(results[agent], field), 0.3 * max(sizes[agent], 1.0)).tolist()
    results[agent] = replace(results[agent], **{field: tuple(wrong) if isinstance(wrong, list) else wrong})
    # The record would only show whether the agents have stopped too early.
    return list(instance.guarantee_check(instance.configs, results, [{}] * instance.reference_run().rounds))


@pytest.mark.extended(but=["summary", "unicast", "clarke"])
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_all_three_fail_a_wrong_allocation_or_payment(mechanism):
    run, instance = play_whole(mechanism), build_instance("small", mechanism, 0)
    assert instance.reference_run().broken == []
    for field in list_outcome_fields(run):
        wrong = run.alter(field, 0.3)
        assert not wrong.judge(), field
        assert any(check.verdict == "fail" for check in wrong.verify().values()), field
        assert simulate_with_error(instance, field), field


@pytest.mark.extended(but=["summary", "unicast", "clarke"])
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_check_gives_each_check_of_the_run_with_its_limit(mechanism):
    run = play_whole(mechanism)
    checked = run.verify()
    decided = [check for check in run.judge().checks if check.verdict == "pass"]
    assert {check.name: check.tolerance for check in decided} == pytest.approx(
        {check.name: checked[check.name].tolerance for check in decided if check.name in checked}
    )


@pytest.mark.extended("runs 36 instances")
@pytest.mark.parametrize("mechanism", GOODS_AND_NETWORKS)
def test_a_wrong_tax_fails_every_small_instance_even_if_it_is_cut_short(mechanism):
    for number in range(INSTANCES_PER_TOPOLOGY):
        errors = simulate_with_error(build_instance("small", mechanism, number), "tax")
        assert any(
            error.startswith(("taxes", "reported-results", "individual-rationality")) for error in errors
        ), number


@pytest.mark.extended("simulates a seed")
def test_a_seed_is_saved_as_a_scenario_that_gives_the_same_result(tmp_path, capsys):
    file = tmp_path / "seed.json"
    command = ["simulate", "--seeds", "38", "--quiet", "--save", str(file)]
    assert entry_point.main(command) == 0
    result = vicinal.run(file, lockstep=True, out=False)
    assert result.mechanism == json.loads(file.read_text())["mechanism"]["name"]
    assert result.taxes == {
        i: own.tax for i, own in generate_case(38).instance.reference_run().results.items()
    }
    assert entry_point.main(command) == 2
    assert "expected a new file" in capsys.readouterr().err
