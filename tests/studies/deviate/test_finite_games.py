"""Test the search for equilibria in finite games against brute force."""

import itertools
from typing import Annotated, Literal

import networkx as nx
import numpy as np
import pytest
from pydantic import Field

import vicinal
from tests.studies.deviate.formulas import FormulaGame
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Allocation, Claims, DirectMechanism, Say

MOVES = "xyz"
# Best replies from (x, x) cycle among x and y. The only pure equilibrium is (z, z).
HIDE_AND_SEEK = np.array([[[0, 2, 0], [2, 0, 0], [0, 0, 1]], [[2, 0, 0], [0, 2, 0], [0, 0, 1]]])


class TableGame(DirectMechanism[Literal["x", "y", "z"]]):
    """A game whose payoffs are indexed by the player and then by all moves. A negative one is refused."""

    claims = Claims()
    payoffs: str = ""

    def protocol(self, agent, move, routes):
        heard = yield Say(move)
        moves = [MOVES.index(move) for _, move in sorted({agent: move, **heard.messages}.items())]
        table = np.array(self.payoffs.split(), float).reshape(len(moves), *[len(MOVES)] * len(moves))
        if (payoff := float(table[int(agent), *moves])) < 0:
            raise ValueError("impossible")
        return Allocation([payoff])

    def utility(self, habit, allocation):
        return allocation[0]


def search(payoffs, **options):
    graph = nx.complete_graph(len(payoffs))
    overrides = {"mechanism.payoffs": " ".join(map(str, payoffs.ravel()))}
    private = dict.fromkeys(graph, "x")
    return vicinal.find_equilibria(graph, TableGame, private=private, overrides=overrides, **options)


def compare_with_brute_force(payoffs):
    is_stable = np.all([own == own.max(axis=k, keepdims=True) for k, own in enumerate(payoffs)], axis=0)
    game = FormulaGame(lambda *moves: payoffs[:, *map(MOVES.index, moves)], ["x"] * 3, Literal[*MOVES])
    found = game.find_equilibria()
    assert bool(found) == is_stable.any()
    assert found or found.exact
    for equilibrium in found:
        assert equilibrium.exact
        assert is_stable[tuple(map(MOVES.index, equilibrium.reports.values()))]
    if found.exact:
        outcomes = {tuple(itertools.chain(*equilibrium.allocation.values())) for equilibrium in found}
        assert outcomes == set(map(tuple, payoffs[:, is_stable].T))
    return found


def test_random_games_agree_with_brute_force():
    rng = np.random.default_rng(0)
    results = [compare_with_brute_force(rng.integers(0, 50, (3, 3, 3, 3))) for _ in range(12)]
    assert {bool(found) for found in results if found.exact} == {False, True}


def test_all_profiles_are_tried_only_within_the_runs(caplog):
    (equilibrium,) = search(HIDE_AND_SEEK, runs=9)
    assert equilibrium.reports == {0: "z", 1: "z"}
    found = search(HIDE_AND_SEEK, runs=8)
    assert (found, found.exact, found.profiles) == ([], False, 0)
    assert "has 9 profiles, and all are tried only up to 8" in caplog.text


def test_a_refused_profile_is_no_equilibrium_and_the_command_says_that_none_exists(tmp_path, capsys):
    payoffs = " ".join(map(str, np.where(HIDE_AND_SEEK == 1, -1, HIDE_AND_SEEK).ravel()))
    (tmp_path / "game.toml").write_text(
        'topology.edges = [["0", "1"]]\nenvironment.values = { 0 = "x", 1 = "x" }\nrecord.plot = false\n'
        f'mechanism = {{ name = "{__name__}:TableGame", payoffs = "{payoffs}" }}\n'
    )
    assert (
        main(["deviate", str(tmp_path / "game.toml"), "--equilibrium", "--out", str(tmp_path / "out")]) == 0
    )
    printed = capsys.readouterr().out
    assert printed.startswith("no equilibrium was found, and no pure one exists")
    assert "no proof" not in printed


class Cournot(DirectMechanism[Annotated[int, Field(ge=0, le=12)]]):
    claims = Claims()

    def protocol(self, agent, quantity, routes):
        heard = yield Say(quantity)
        price = max(13 - quantity - sum(heard.messages.values()), 0)
        return Allocation([float(quantity)], payment=-float(price * quantity))

    def utility(self, unit_cost, allocation):
        return -unit_cost * allocation[0]


def test_bounds_may_be_declared_with_pydantic():
    (found,) = vicinal.find_equilibria([("a", "b")], Cournot, private={"a": 1, "b": 4})
    assert (found.reports, found.exact) == ({"a": 5, "b": 2}, True)


class Gift(DirectMechanism[float | None]):
    claims = Claims()
    refuses_none: bool = False

    def protocol(self, agent, value, routes):
        yield Say(float(value) if self.refuses_none else value)
        return Allocation([1.0])

    def utility(self, value, allocation):
        return value * allocation[0]


@pytest.mark.parametrize("find", [vicinal.find_equilibria, vicinal.search_false_inputs])
@pytest.mark.parametrize("refuses_none", [False, True])
def test_a_declared_value_is_named_if_only_the_utility_raises_on_it(find, refuses_none, caplog):
    overrides = {"mechanism.refuses_none": refuses_none}
    find([("a", "b")], Gift, private={"a": 1.0, "b": 2.0}, overrides=overrides)
    assert caplog.text.count("utility() raised TypeError for value = None") == (not refuses_none)
    assert "not checked" not in caplog.text
