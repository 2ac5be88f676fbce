"""Test the numbers that pages state in their sentences, outside any block of output.

Each test runs the sentence's example, and looks for the result in the page.
"""

import math
import subprocess
import sys
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.docs.blocks import DOCS
from vicinal._results.record.journal import trace_file
from vicinal._results.record.run_files.stored_code import load_for_display
from vicinal.errors import RunFailed

PAIR = [(0, 1)]
NEIGHBOURS = [("anna", "ben"), ("ben", "carl"), ("carl", "dora")]
SCORES = {"anna": [9, 6, 0], "ben": [8, 7, 1], "carl": [0, 9, 3], "dora": [0, 4, 9]}


def read(page):
    return " ".join((DOCS / page).read_text("utf-8").split())


def run(*arguments, **keywords):
    return vicinal.run(*arguments, lockstep=True, out=False, **keywords)


def return_the_answer(config):
    yield vicinal.Say()
    return config.rules["answer"]


def count_rounds_after_settling(graph):
    def wait(config):
        rounds = 0
        while not config.all_settled(True):
            yield vicinal.Say()
            rounds += 1
        return rounds

    return max(run(graph, wait).values.values())


@pytest.mark.parametrize("graph", [nx.cycle_graph(5), nx.complete_graph(4)], ids=["odd ring", "complete"])
def test_all_settled_can_take_the_longest_wait_that_the_first_page_states(graph):
    assert count_rounds_after_settling(graph) == 3 * nx.diameter(graph) + 1
    assert "up to 3D + 1 rounds" in read("index.md")


@pytest.mark.extended("runs every connected graph of up to five agents")
def test_all_settled_waits_no_longer_than_the_first_page_states():
    graphs = [graph for graph in nx.graph_atlas_g() if 2 <= len(graph) <= 5 and nx.is_connected(graph)]
    graphs += [nx.cycle_graph(size, nx.DiGraph) for size in (3, 4, 5)]
    assert max(count_rounds_after_settling(graph) - 3 * nx.diameter(graph) for graph in graphs) == 1


def test_the_verdict_says_that_nothing_was_checked():
    result = run(PAIR, return_the_answer, rules={"answer": 1})
    assert "finished, not checked" in str(result)
    assert f'`"{result.verdict}"` for the third' in read("guides/check.md")


@pytest.mark.parametrize(
    ("overrides", "passes"),
    [({}, False), ({"stopping.tolerance": 1e-5}, True), ({"stopping.scale": 1e5}, True)],
)
def test_an_accepted_error_passes(overrides, passes):
    answers = {"rules": {"answer": [2000, 0.5015]}, "expected": [2000, 0.5]}
    result = run(PAIR, return_the_answer, **answers, overrides=overrides)
    assert (result.passed, "off by 0.0015" in result.verdict) == (passes, not passes)
    assert "you expect `[2000, 0.5]`, and your function returns 0.5015" in read("mechanisms/accuracy.md")


@pytest.mark.parametrize(("error", "passes"), [(0.5, True), (2, False)])
def test_a_mean_of_clocks_must_be_right_to_a_thousandth_of_their_range(error, passes):
    start = 1.7e9
    answers = {"rules": {"answer": start + 500 + error}, "expected": start + 500}
    assert run(PAIR, return_the_answer, private={0: start, 1: start + 1000}, **answers).passed == passes
    assert "start 1,000 s apart must agree with their mean to 1 s" in read("mechanisms/accuracy.md")


@pytest.mark.parametrize(("error", "passes"), [(0.05, True), (30, False)])
def test_a_scale_of_one_gives_time_stamps_that_are_no_inputs_a_tolerance_in_seconds(error, passes):
    start = 1.7e9
    result = run(
        PAIR,
        return_the_answer,
        rules={"answer": start + 500 + error},
        expected=start + 500,
        overrides={"stopping.scale": 1, "stopping.tolerance": 0.1},
    )
    assert result.passed == passes
    assert "set `stopping.scale = 1`. The tolerance is then in seconds" in read("mechanisms/accuracy.md")


def test_a_stated_tolerance_of_a_mean_is_absolute():
    inputs = {0: 0, 1: 0, 2: 10_000}  # a relative tolerance would allow an error of 1,000
    result = run(nx.path_graph(3), "consensus", private=inputs, overrides={"stopping.tolerance": 0.1})
    assert list(result.values.values()) == pytest.approx([10_000 / 3] * 3, abs=0.1)
    assert "each agent ends within 0.1 of the mean" in read("mechanisms/consensus.md")


@pytest.mark.parametrize(("tolerance", "passes"), [(None, True), (1e-6, False), (1e-4, False), (0.01, True)])
def test_trimmed_takes_every_stated_tolerance_as_absolute(tolerance, passes):
    result = run(
        nx.path_graph(3),
        {"name": "consensus", "primitive": "trimmed", "f": 0},
        private={0: 0, 1: 0, 2: 10_000},
        overrides={"stopping.max_rounds": 21} | ({"stopping.tolerance": tolerance} if tolerance else {}),
    )
    assert (result.passed, "still disagree" in result.verdict) == (passes, not passes)
    assert 1e-4 < result.spread < 0.01


@pytest.mark.parametrize(
    ("utility", "sentence"),
    [
        ({"theta": 0, "sigma": 3}, "their range: Anna {:.3g}, and Ben {:.3g}."),
        (lambda x: 3 * x, "are functions, they get {:.3g} and {:.3g}."),
    ],
    ids=["theta and sigma", "functions"],
)
def test_tied_agents_get_the_stated_shares(utility, sentence):
    result = run(
        [("anna", "ben")],
        "private-goods",
        utilities={"anna": utility, "ben": utility},
        capacities=[6],
        environment={"floor": 0, "ceilings": {"anna": 4, "ben": 8}},
    )
    assert result.passed
    assert sentence.format(*result.allocation["anna"], *result.allocation["ben"]) in read(
        "mechanisms/goods.md"
    )


def test_anna_is_better_off_than_with_an_equal_share_by_the_stated_amounts():
    utilities = {
        "anna": lambda x, y: math.log(x) + 4 * math.log(y),
        "ben": lambda x, y: 2 * math.log(x) + 2 * math.log(y),
    }
    result = run([("anna", "ben")], "private-goods", utilities=utilities, capacities=[6, 9])
    equal, actual = utilities["anna"](3, 4.5), utilities["anna"](*result.allocation["anna"])
    assert (
        f"half of each good is worth {equal:.2f} to Anna. Her actual share is worth {actual:.2f}, "
        f"which leaves {actual - result.taxes['anna']:.2f} after her tax"
    ) in read("mechanisms/goods.md")


def run_primitive(graph, name):
    return run(graph, {"name": "consensus", "primitive": name}, private={i: float(i) for i in graph})


@pytest.mark.parametrize("graph", [nx.path_graph(5), nx.star_graph(3)], ids=["path", "star"])
def test_the_exact_primitives_take_the_stated_rounds(graph):
    page, diameter = read("mechanisms/consensus.md"), nx.diameter(graph)
    results = {name: run_primitive(graph, name) for name in ("minimum", "maximum", "set", "tree")}
    assert {result.rounds - result.play_rounds for result in results.values()} == {2 * diameter + 2}
    assert "spend their first 2 D + 2 rounds on finding the diameter" in page
    assert run_primitive(graph, "diameter").rounds == 2 * diameter + 2
    assert "the graph's diameter | 2 D + 2 |" in page
    assert {results[name].rounds for name in ("minimum", "maximum", "set")} == {3 * diameter + 2}
    assert "the exact extreme | 3 D + 2 |" in page
    assert "sees all values | 3 D + 2 |" in page
    height = nx.eccentricity(graph, 0)  # the first agent is the root
    assert results["tree"].rounds <= 2 * diameter + 3 + 3 * height
    assert "| at most 2 D + 3, plus 3 times the tree's height |" in page


def test_a_tree_can_take_the_most_rounds_that_the_page_states():
    assert run_primitive(nx.complete_graph(3), "tree").rounds == 2 * 1 + 3 + 3 * 1


def test_a_minimum_takes_the_stated_rounds_at_diameter_four():
    result = run_primitive(nx.path_graph(5), "minimum")
    sentence = (
        f"if D is 4, `minimum` takes {result.rounds - result.play_rounds} + {result.play_rounds} rounds"
    )
    assert sentence in read("mechanisms/consensus.md")


def test_maxmin_takes_the_stated_rounds():
    def count(links, needs):
        result = run({"topology": {"links": "hub"}}, "maxmin", environment={"links": links, "needs": needs})
        return result.components[0].diameter, result.rounds

    assert count({"line": 4}, {"a": ["line"], "b": ["line"]}) == (2, 3 * 2 + 3)
    needs = {"detour": ["north", "bridge", "south"], "express": ["north"], "local": ["south", "bridge"]}
    diameter, rounds = count({"north": 10, "south": 4, "bridge": 6}, needs)
    assert rounds == 3 * diameter + 3
    sentence = f"exact after 3 D + 3 rounds. Here D is {diameter}, so that is {rounds}."
    assert sentence in read("mechanisms/trading.md")


def test_with_utilities_the_rules_of_fair_sharing_hold_all_types():
    utilities = {0: {"theta": -0.25, "sigma": 12.345}, 1: {"theta": -0.25, "sigma": 5}}
    result = run(PAIR, "peak-price", utilities=utilities, environment={"cost": 0.3})
    rules = load_for_display(Path(result.run_dir)).parts("run")["1"].rules
    assert "12.345" in repr(rules)
    assert "every agent starts with the set of all types" in read("mechanisms/fair-sharing.md")


@pytest.mark.extended("plays 1,000 rounds")
def test_the_rooms_have_the_stated_delta():
    rooms = {"items": ["attic", "garden", "cellar"], "scores": SCORES, "capacities": [1, 1, 2]}
    result = run(NEIGHBOURS, "apex-allocation", environment=rooms)
    assert f"and {result.delta:.3f} for these rooms" in read("mechanisms/apex.md")


@pytest.mark.extended("plays 1,000 rounds")
def test_ben_has_the_stated_regret_and_certificate():
    vote = {"alternatives": ["park", "school", "bridge"], "scores": SCORES}
    result = run(NEIGHBOURS, "apex-voting", environment=vote)
    for gain in (result.regrets["ben"], result.bounds["ben"]):
        assert f"have gained more than {100 * gain:.1f} %" in read("mechanisms/apex.md")


@pytest.mark.extended("fits the slopes of three functions")
def test_a_loose_tolerance_leaves_the_stated_regret_in_unicast():
    links = {
        "AB": {"capacity": 9, "agents": ["backup", "call"]},
        "BC": {"capacity": 9, "agents": ["backup", "video"]},
    }
    result = run(
        {"topology": {"links": "hub"}},
        "unicast",
        utilities=dict.fromkeys(["backup", "call", "video"], lambda x: 10 * math.log(1 + x)),
        environment={"links": links},
        overrides={"stopping.tolerance": 0.01},
    )
    assert result.passed
    assert f"could still gain {result.regret:.5f}," in read("mechanisms/networks.md")


def test_infinity_after_a_huge_number_fails_the_run():
    def square(config):
        number = 10.0
        for _ in range(12):
            yield vicinal.Say(number)
            number *= number

    with pytest.raises(RunFailed, match=r"diverged: it follows 1e\+256"):
        run(PAIR, square)


@pytest.mark.extended("squares integers of a MiB")
def test_an_integer_that_is_squared_again_and_again_goes_on_until_its_message_is_too_large():
    def square(config):
        number = 10
        while True:
            yield vicinal.Say(number)
            number *= number

    # Round k sends 10**(2**k). At 3.32 bits for a digit, round 22 is the first with over 2**23 bits, a MiB.
    with pytest.raises(RunFailed, match=r"^agent 0, round 22: .* exceeds the limit .* of 13,933,177 bits"):
        run(PAIR, square)


def test_the_example_of_a_line_in_a_trace_is_what_a_run_writes(tmp_path):
    def send_seven(config):
        yield vicinal.Say(7)

    def read_trace(name, **links):
        vicinal.run([("a", "b")], send_seven, lockstep=True, trace=True, out=tmp_path / name, **links)
        return (tmp_path / name / "trace.jsonl").read_text().splitlines()

    line = '["a",0,0,"send",["b"],"","7","",null]'
    assert line in read_trace("prompt")
    assert line in trace_file.__doc__
    assert line.replace('"",null', '":2",null') in read_trace("delayed", links={"delay": 2})


@pytest.mark.processes
@pytest.mark.extended("starts a script and three agents")
def test_a_modules_exit_handler_runs_once_for_three_agents(tmp_path):
    (tmp_path / "model.py").write_text(
        "import atexit, vicinal\natexit.register(print, 'clean_up')\ndef agent(config): yield vicinal.Say()"
    )
    script = "import model, vicinal; vicinal.run([(0, 1), (1, 2)], model.agent, out=False); print('end')"
    done = subprocess.run([sys.executable, "-c", script], cwd=tmp_path, capture_output=True, text=True)
    assert done.stdout.split() == ["end", "clean_up"]
    assert "`clean_up` runs once, when your script ends" in read("reference/run-directory.md")
