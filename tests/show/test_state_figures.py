"""A graph's nodes show the states of async agents, and a title calls a closure by its name."""

import math

import pytest

import vicinal
from tests.show.figures.inspection import read_headline, read_legend, read_notes

pytest.importorskip("matplotlib")

PATH = [("a", "b"), ("b", "c")]
MEALS = {"a": 7, "b": 5, "c": 9}


async def dine(node):
    node.state.update(eating=node.id == "b", forks=2, meals=MEALS[node.id], log=[1, 2])
    node.state["distance"] = math.inf if node.id == "c" else 4
    return node.rules.get("answer")


def run(**options):
    return vicinal.run(PATH, dine, duration=1, virtual=True, plot=False, **options)


@pytest.fixture(scope="module")
def result(tmp_path_factory):
    return run(out=tmp_path_factory.mktemp("states") / "run")


def list_texts(figure):
    return read_notes(figure.axes[0])


@pytest.mark.parametrize("options", [{}, {"what": "meals"}, {"nodes": "meals"}])
def test_the_nodes_show_the_first_number_that_differs(result, options):
    figure = result.plot(**options)
    assert list_texts(figure) == ["7", "a", "5", "b", "9", "c"]
    assert figure.axes[1].get_ylabel().startswith("meals")


@pytest.mark.parametrize(("key", "names"), [("eating", ["False", "True"]), ("distance", ["4", "inf"])])
def test_truth_values_and_infinity_get_a_legend(result, key, names):
    assert read_legend(result.plot(key).axes[0]) == names


@pytest.mark.parametrize("option", ["what", "nodes"])
def test_a_misspelt_key_is_refused(result, option):
    with pytest.raises(vicinal.UserError, match="did you mean meals"):
        result.plot(**{option: "meal"})


def test_return_values_come_before_the_states():
    answered = run(rules={"answer": 3})
    assert list_texts(answered.plot())[0] == "3"
    assert list_texts(answered.plot("meals"))[0] == "7"


def test_a_title_calls_a_closure_by_its_name():
    def count(config):
        yield vicinal.Say(0)

    title = read_headline(vicinal.run(PATH, count, lockstep=True, plot=False).plot())
    assert ", count, " in title
