"""Test the aggregation of values over a spanning tree (convergecast), and the stopping rule that uses that
tree.
"""

import math
from dataclasses import replace

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.mechanisms.summary.formulas import spanning_tree
from tests.node.consensus.test_stopping import at, scripted
from tests.node.instances import in_neighbours, named, random_graph, step
from tests.node.stepping import feed
from vicinal.broker import codec
from vicinal.node.consensus.counters import counters, tree_counters
from vicinal.node.consensus.spanning_tree import (
    ConvergecastResult,
    add_exactly,
    convergecast,
    require_parent_listens,
    tree_sum,
)
from vicinal.node.protocol import AgentConfig, Heard, Say, lockstep, together
from vicinal.node.protocol.errors import AgentError

LAWS = settings(deadline=None, max_examples=40, derandomize=True)
graphs = st.builds(random_graph, n=st.integers(2, 12), seed=st.integers(0, 999), directed=st.just(False))
numbers = st.floats(-1e6, 1e6)


@pytest.mark.extended("tries many random examples")
@LAWS
@given(data=st.data(), graph=graphs, most=st.integers(1, 4))
def test_sums_maxima_and_largest_are_exact_and_the_same_everywhere(data, graph, most):
    own = {i: data.draw(st.tuples(*[numbers] * 5)) for i in sorted(graph)}
    log = step(
        {i: convergecast(i, own[i][:2], own[i][2:4], own[i][4:], most) for i in graph},
        in_neighbours(graph),
        sorted(graph),
    )
    columns = list(zip(*own.values(), strict=True))
    tree = spanning_tree(graph)
    for i, got in log.results.items():
        assert got.total == tuple(math.fsum(column) for column in columns[:2])
        assert got.maxima == tuple(max(column) for column in columns[2:4])
        assert got.largest == (tuple(sorted(columns[4], reverse=True)[:most]),)
        assert (got.agents, got.diameter) == (len(graph), nx.diameter(tree))
        assert got.depth == nx.eccentricity(tree, min(graph))
        assert got.first == min(tree[min(graph)])
        assert list(got.behind) == sorted(tree[i])
        for j, part in got.behind.items():
            cut = tree.copy()
            cut.remove_edge(i, j)
            theirs = nx.node_connected_component(cut, j)
            assert part.agents == len(theirs)
            assert part.total == tuple(math.fsum(own[r][k] for r in theirs) for k in range(2))
            values = sorted((own[r][4] for r in theirs), reverse=True)
            # Each subtree reports a list of its largest values. If one of its values ranks among the largest
            # in the whole network, it must be in that list. Its other values are optional.
            assert set(part.largest[0]) <= set(values)
            assert all(v in part.largest[0] for v in values if v > got.largest[0][-1])
    assert len(set(log.left.values())) == 1


def test_small_remainder_beside_a_large_subtree_keeps_its_precision():
    graph = named(nx.path_graph(3))
    own = {"n00": (0.1,), "n01": (1e17,), "n02": (0.3,)}
    got = lockstep.run({i: convergecast(i, own[i]) for i in graph}, in_neighbours(graph)).results
    assert got["n01"].behind["n00"].total == (0.1,)
    assert got["n01"].behind["n02"].total == (0.3,)


def test_aggregates_round_trip_through_the_codec():
    graph = random_graph(7, 3, directed=False)
    found = lockstep.run(
        {i: convergecast(i, (1.5, 2.0), (0.0,), (3.0, 4.0), 2) for i in graph}, in_neighbours(graph)
    ).results
    for got in found.values():
        assert ConvergecastResult.unpack(codec.unpack(codec.pack(got.pack()))) == got


@pytest.mark.parametrize("values", [((math.inf,), ()), ((), (math.nan,)), ((1e305,), ())])
def test_numbers_that_cannot_be_aggregated_are_refused(values):
    with pytest.raises(ValueError, match="finite"):
        next(convergecast("a", *values))


def test_malformed_subtree_aggregates_are_rejected():
    say = next(convergecast("a", (1.0,), (2.0,), (3.0,), 2))
    good = (((1.0,),), (2.0,), ((3.0,),), 1, 0, 0)
    assert say.accepts(("a", 0, "a", None, None), "b")
    assert say.accepts(("a", 0, "a", good, (good, "c", 7)), "b")
    for wrong in (
        (((1.0,),), (2.0,), ((3.0,),), 1, 0),
        (((1.0,), ()), (2.0,), ((3.0,),), 1, 0, 0),
        (((1,),), (2.0,), ((3.0,),), 1, 0, 0),
        (((1.0,),), (), ((3.0,),), 1, 0, 0),
        (((1.0,),), (2.0,), ((3.0, 2.0, 1.0),), 1, 0, 0),
        (((1.0,),), (2.0,), ((),), 1, 0, 0),
        (((1.0,),), (2.0,), ((3.0,),), -1, 0, 0),
        "account",
    ):
        assert not say.accepts(("a", 0, "a", wrong, None), "b")
        assert not say.accepts(("a", 0, "a", good, (wrong, "c", 7)), "b")
    assert not say.accepts(("", 0, "a", None, None), "b")
    assert not say.accepts(("a", 0, "a", None, (good, "c", -1)), "b")


# Tests of the stopping rule on the spanning tree


def stopping(graph, scripts, slack=0):
    """Run the ``tree_counters`` stopping rule, and return (round in which the agents stop, tree depth that
    the rule assumed).

    ``scripts`` says, for each agent and round, whether the agent claims to have converged.
    """
    trees = lockstep.run({i: tree_sum(i, ()) for i in graph}, in_neighbours(graph)).results

    def agent(i):
        tree = trees[i]
        return together(
            lambda r: scripted(scripts[i]),
            lambda r: tree_counters(tree.parent, tree.children, tree.depth + slack, r),
        )

    ended = lockstep.run({i: agent(i) for i in graph}, in_neighbours(graph))
    (k,) = set(ended.results.values())
    return k, trees[min(graph)].depth + slack


@LAWS
@given(data=st.data(), graph=graphs, slack=st.sampled_from([0, 0, 2]))
def test_all_stop_together_two_tree_depths_after_convergence(data, graph, slack):
    scripts = {i: [*data.draw(st.lists(st.booleans(), max_size=12)), True] for i in sorted(graph)}
    k, depth = stopping(graph, scripts, slack)

    def fine(t):
        return all(at(script, t) for script in scripts.values())

    # Detecting convergence takes as many rounds as the tree is deep, and announcing the stop takes as many
    # again.
    assert fine(k - 2 * depth)
    quiet = max((t for t in range(14) if not fine(t)), default=-1) + 1
    assert k <= quiet + 2 * depth


def test_stopping_on_a_balanced_tree_takes_half_the_rounds_of_counters():
    graph = named(nx.full_rary_tree(2, 31))
    scripts = dict.fromkeys(graph, [False] * 5 + [True])
    k, depth = stopping(graph, scripts)
    assert (k, depth) == (5 + 8, 4)
    flooded = lockstep.run(
        {i: together(lambda r, i=i: scripted(scripts[i]), lambda r: counters(8, r)) for i in graph},
        in_neighbours(graph),
    )
    assert set(flooded.results.values()) == {5 + 16}


def test_a_depth_that_is_too_small_breaks_the_guarantee():
    """Test that the root stops before all agents have converged if the stopping rule is given too small a
    tree depth. This shows that the other tests can fail.
    """
    graph = named(nx.path_graph(6))
    scripts = {i: [True] for i in graph} | {"n05": [False] * 9 + [True]}
    trees = lockstep.run({i: tree_sum(i, ()) for i in graph}, in_neighbours(graph)).results
    agents = {
        i: together(
            lambda r, i=i: scripted(scripts[i]),
            lambda r, i=i: tree_counters(trees[i].parent, trees[i].children, 2, r),
        )
        for i in graph
    }
    says = {i: next(g) for i, g in agents.items()}
    left = {}
    for k in range(30):
        later = {}
        for i in says:
            heard = {j: says[j].body for j in in_neighbours(graph)[i] if j in says}
            if len(heard) < len(in_neighbours(graph)[i]):
                continue
            try:
                later[i] = agents[i].send(lockstep.Heard(heard))
            except StopIteration:
                left[i] = k
        says = later
    assert left["n00"] < 9


def test_tree_counters_resumed_from_a_snapshot_repeat_their_message():
    side = tree_counters(None, ("b",), 1)
    say = next(side)
    for k in range(6):
        again = next(tree_counters(None, ("b",), 1, codec.unpack(codec.pack(say.snapshot))))
        assert (again.body, again.report, again.snapshot) == (say.body, say.report, say.snapshot)
        say = side.send(lockstep.Heard({"b": (k, 2**62)}, report=k > 1))
    assert say.report is not None


def test_a_tiny_term_is_kept_in_either_order():
    assert add_exactly((-1e30,), (1.0,)) == add_exactly((1.0,), (-1e30,)) == (1.0, -1e30)


def test_only_an_agent_whose_final_parent_cannot_hear_it_is_refused():
    one_way = AgentConfig("c", "run", ("b",), ("d",), {}, {})
    alone, child = feed(convergecast("c"), Heard({"b": ("b", 0, "b", None, None)}))
    require_parent_listens(alone, one_way, root="c")
    require_parent_listens(child, one_way, root="a")
    require_parent_listens(replace(child, steady=0), one_way, root="b")  # the election has ended
    require_parent_listens(Say(child.body, steady=child.steady), one_way, root="b")
    require_parent_listens(child, AgentConfig("c", "run", ("b",), ("b",), {}, {}), root="b")
    with pytest.raises(AgentError, match="agent c listens to b"):
        require_parent_listens(child, one_way, root="b")
