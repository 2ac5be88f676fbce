"""Test ``find_equilibria`` and ``vicinal deviate --equilibrium``. Larger games are in the benchmarks."""

import json

import pytest

import vicinal
from benchmarks import equilibrium_games as games
from tests.studies.deviate import textbook, unguarded
from vicinal._cli.entry_point import main
from vicinal._studies.deviate.climb import Climb
from vicinal._studies.deviate.input_trials import InputTrials
from vicinal.interface._false_inputs.input_changes import scale_whole_number_lists
from vicinal.node.consensus.flooding import set_flooding
from vicinal.topologies._python_api.from_python import scenario_from_arguments

PAIR = [("a", "b")]


def find(mechanism, inputs, **options):
    return vicinal.find_equilibria(PAIR, mechanism, private=dict(zip("ab", inputs, strict=True)), **options)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("mechanism", "values", "reports", "ratio"),
    [
        (games.Kelly, [6.0, 4.0], games.solve_kelly([6.0, 4.0]), (0.6 * 6 + 0.4 * 4) / 6),
        (games.Tullock, [9.0, 4.0], games.solve_tullock([9.0, 4.0], 0.5), (0.6 * 9 + 0.4 * 4) / 9),
        # The welfare is the value of the demands minus Q^2 / 2, and the optimum is 4^2 / 2.
        (games.AverageCost, [3.5, 4.0], games.solve_average_cost([3.5, 4.0]), (3.5 * 2 + 4 * 3 - 12.5) / 8),
        (games.SerialCost, [3.0, 4.0], games.solve_serial_cost([3.0, 4.0]), (3 * 1.5 + 4 * 2.5 - 8) / 8),
    ],
)
def test_reports_and_welfare_agree_with_the_closed_form(mechanism, values, reports, ratio, caplog):
    (found,) = find(mechanism, values)
    assert list(found.reports.values()) == pytest.approx(reports, rel=0.01)
    assert found.welfare_ratio == pytest.approx(ratio, rel=0.01)
    assert found.remaining_gain < 1e-6
    assert not caplog.text


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.vicinal_unchecked
def test_shorter_steps_settle_best_replies_that_overshoot(caplog):
    (found,) = find(games.Kelly, [8.0, 1.0], tolerance=1e-4, runs=16)
    assert found.welfare_ratio == pytest.approx((8 * 8 / 9 + 1 / 9) / 8, rel=0.01)
    assert "not checked: the last search of a, b ended at the limit of 16 runs" in caplog.text


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.vicinal_unchecked
def test_the_truth_stays_in_a_second_price_auction_but_worse_equilibria_exist(caplog):
    found = find(textbook.SecondPrice, [10.0, 9.0], starts=2, runs=20, seed=2)
    worst = found[0]
    assert (worst.welfare, worst.allocation, worst.welfare_ratio) == (9, {"a": [0], "b": [1]}, None)
    assert worst.reports["a"] <= 9 < 10 <= worst.reports["b"]  # neither wants the other's place
    assert {"a": 10, "b": 9} in [one.reports for one in found]
    assert len({(one.welfare, sum(one.payment.values())) for one in found}) == len(found)
    assert find(textbook.SecondPrice, [10.0, 9.0], starts=2, runs=20, seed=2) == found
    assert "not checked: the last search of a, b ended at the limit of 20 runs" in caplog.text


@pytest.fixture(scope="module")
def one_liar():
    return find(games.Kelly, [9.0, 1.0], agents=["a"])


def test_only_the_named_agents_lie(one_liar):
    (found,) = one_liar
    assert found.reports == pytest.approx({"a": 2, "b": 1}, rel=0.01)


def test_a_play_lists_the_gain_of_each_iteration(one_liar):
    (play,) = one_liar.plays
    # A bid of b pays 9 b / (b + 1) - b, which is -0.9 for the truth and 4 at best.
    assert sum(play.gains) == pytest.approx(4.9, abs=1e-3)


@pytest.mark.extended("takes over a quarter of a second")
def test_reports_keep_their_sign_unless_asked():
    (kept,) = find(textbook.Facility, [1.0, 4.0], agents=["a"])
    (free,) = find(textbook.Facility, [1.0, 4.0], agents=["a"], any_sign=True)
    assert 0 <= kept.reports["a"] < 1e-3
    assert free.reports["a"] == pytest.approx(-2, rel=0.01)


@pytest.mark.extended(but=["Kelly-inputs2-options2-out of iterations-play used up its 1 iteration"])
@pytest.mark.parametrize(
    ("mechanism", "inputs", "options", "ending", "words"),
    [
        (unguarded.MatchingPennies, [True, True], {}, "cycles", "play cycles"),
        (unguarded.HighestNumberWins, [1.0, 2.0], {"runs": 40}, "runs away", "play runs away"),
        (
            games.Kelly,
            [6.0, 4.0],
            {"iterations": 1, "runs": 9},
            "out of iterations",
            "play used up its 1 iteration",
        ),
        (unguarded.OnlyTheTruth, [10.0, 6.0], {"runs": 9}, "untested", "nothing was tested"),
    ],
)
def test_play_that_does_not_settle_gives_no_equilibrium_and_says_why(
    mechanism, inputs, options, ending, words, caplog
):
    found = find(mechanism, inputs, **options)
    assert (found, found.plays[0].ending) == ([], ending)
    assert f"no equilibrium from the truth: {words}" in caplog.text


@pytest.mark.vicinal_unchecked
def test_an_equilibrium_says_if_its_last_search_was_cut_short(caplog):
    found = find(textbook.SecondPrice, [10.0, 6.0], runs=3)
    assert found
    assert found.as_dict()["not_checked"] == ["the last search of a, b ended at the limit of 3 runs"]
    assert "not checked: the last search of a, b ended at the limit of 3 runs" in caplog.text


@pytest.mark.vicinal_unchecked
def test_a_list_of_whole_numbers_moves_as_a_whole(caplog):
    # At [4, 4] against [4, 4], b gains by lowering both bids, but not by lowering one.
    (found,) = find(textbook.PayAsBidInCents, [[4, 4], [4, 4]], agents=["b"])
    assert found.payment["b"] == 0
    assert list(scale_whole_number_lists({"bids": [0, 0]}, 2.0))[-1] == {"bids": [1, 1]}
    assert "not checked: most replies that change several numbers" in caplog.text


@pytest.mark.vicinal_unchecked
def test_the_command_can_be_repeated_after_a_failure_and_names_the_honest_agents(tmp_path, capsys, caplog):
    scenario = {"topology": {"edges": PAIR}, "environment": {"values": {"a": 10.0, "b": 6.0}}}
    scenario["mechanism"] = {"name": f"{textbook.__name__}:SecondPrice"}
    (tmp_path / "sale.json").write_text(json.dumps(scenario))
    command = ["deviate", str(tmp_path / "sale.json"), "--equilibrium", "--out", str(tmp_path / "out")]
    assert main([*command, "--set", "environment.values.b=-1.0"]) != 0
    assert main([*command, "--agent", "a", "--runs", "3", "--set", "record.plot=false"]) == 0
    assert "Held to the truth, whether or not a lie would pay: b." in capsys.readouterr().out
    assert "not checked: the last search of a ended at the limit of 3 runs" in caplog.text


def test_flooding_whole_numbers_names_the_remedy():
    with pytest.raises(ValueError, match="for whole numbers or other data, pass accepts="):
        next(set_flooding("a", (10,), ["b"], 1))


@pytest.mark.vicinal_unchecked
def test_the_command_finds_demand_reduction_and_draws_it(tmp_path, capsys, caplog):
    values = {"a": [10.0, 10.0, 10.0], "b": [8.0, 8.0, 1.0]}
    scenario = {"topology": {"edges": PAIR}, "environment": {"values": values}}
    scenario["mechanism"] = {"name": f"{textbook.__name__}:FallingBids"}
    (tmp_path / "units.json").write_text(json.dumps(scenario))
    out = tmp_path / "out"
    options = ["--equilibrium", "--runs", "20", "--json", "--out", str(out)]
    assert main(["deviate", str(tmp_path / "units.json"), *options]) == 0
    (found,) = json.loads(capsys.readouterr().out)["equilibria"]
    # Each bids only for the units that it gets, so the price is 0. The optimum, 30, gives all to a.
    assert found["reports"] == {"a": [10, 10, 0], "b": [8, 0, 0]}
    assert (found["payment"], found["welfare"]) == ({"a": 0, "b": 0}, 28)
    assert "not checked: the last search of a, b ended at the limit of 20 runs" in caplog.text
    assert (out / "equilibria.png").exists()
    assert main(["plot", str(out), "--format", "svg"]) == 0
    assert "report[1]" in (out / "equilibria.svg").read_text()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("star-9 --equilibrium --starts -1", "--starts -1: expected a whole number >= 0"),
        ("star-9 --equilibrium --iterations 0", "--iterations 0"),
        ("star-9 --equilibrium --tolerance nan", "--tolerance nan"),
        ("star-9 --equilibrium --size 2", "--size: applies to --strategy"),
        ("star-9 --search --any-sign", "--any-sign: applies to --equilibrium"),
        ("gossip-pairwise-6 --equilibrium", "has no payoffs"),
    ],
)
def test_mistakes_exit_with_2(arguments, message, capsys):
    assert main(["deviate", *arguments.split()]) == 2
    assert message in capsys.readouterr().err


def test_scaling_a_list_finds_the_lowest_bids_that_still_win():
    private = {"a": [1, 1], "b": [8, 8]}
    trials = InputTrials(scenario_from_arguments(PAIR, agent=textbook.PayAsBidInCents, private=private))
    climb = Climb(trials, "b", trials.run_honestly())
    list(climb.scale_lists())
    assert climb.gain == 2 * (8 - 2)
