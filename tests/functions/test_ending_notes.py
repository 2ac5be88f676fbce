"""A result says when ``all_settled`` stopped a loop early, how long it waited, and if agents diverged."""

from math import inf
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal import Say
from vicinal._cli.entry_point import main
from vicinal._show.result_table import result_sections
from vicinal.errors import RunFailed
from vicinal.node.consensus.spanning_tree import tree_sum

PAIR = nx.path_graph(2)


def run(graph, protocol, **options):
    """Run strictly, so that any notice but that on islands fails the run."""
    strict = {"notices.strict": True, "notices.ignore": ["islands"]}
    options.setdefault("lockstep", "virtual" not in options)
    result = vicinal.run(graph, protocol, overrides=strict, **options)
    assert result.passed == ({notice.name for notice in result.notices} <= {"islands"})
    return result


def name_notices(result):
    return [notice.name for notice in result.notices]


def get_rounds_remark(result):
    return next(row.remark for _, rows in result_sections(result) for row in rows if row.name == "rounds")


def all_hops(config):
    hops = {}
    for source in range(16):
        best = 0 if config.agent == source else inf
        for _ in range(15):
            heard = yield Say(best + 1)
            before = best
            best = min([best, *heard.broadcasts.values()])
            if config.all_settled(best == before, phase=source if config.rules["phases"] else None):
                break
        hops[source] = best
    return hops


@pytest.mark.extended("240 rounds")
def test_phases_cure_an_early_stop():
    graph = nx.convert_node_labels_to_integers(nx.grid_2d_graph(4, 4))
    with pytest.raises(vicinal.RunFailed, match=r"condition is false.*phase=k"):
        run(graph, all_hops, rules={"phases": False})
    result = run(graph, all_hops, rules={"phases": True})
    assert result.values == dict(nx.shortest_path_length(graph))
    assert name_notices(result) == []


def test_a_condition_that_turns_false_again_fails_unless_it_is_kept():
    def flicker(config):
        done, step = False, 0
        while not config.all_settled(done):
            yield Say(step := step + 1)
            done = (config.rules["keep"] and done) or step == 1

    with pytest.raises(vicinal.RunFailed, match="`done = done or"):
        run(nx.path_graph(4), flicker, rules={"keep": False})
    assert run(nx.path_graph(4), flicker, rules={"keep": True}).passed


def test_a_phase_that_cannot_be_a_key_is_named():
    def ask(config):
        yield Say(config.all_settled(True, phase=[1]))

    with pytest.raises(RunFailed, match=r"phase=\[1\]"):
        run(PAIR, ask)


def settle_after_three(config):
    for passes in range(config.rules["limit"]):
        if config.all_settled(passes >= 3):
            return
        yield Say(1)


def test_the_report_gives_the_rounds_without_waits_or_says_why_not():
    decided, undecided = (run(nx.cycle_graph(8), settle_after_three, rules={"limit": x}) for x in (99, 5))
    assert (decided.rounds, decided.rounds_without_waits) == (12, 3)
    assert "3 without the waits" in get_rounds_remark(decided)
    assert vicinal.open_run(undecided.run_dir).rounds_without_waits is None
    assert f"line {settle_after_three.__code__.co_firstlineno + 2}" in get_rounds_remark(undecided)
    assert not undecided.notices


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_wait_includes_the_rounds_that_lockstep_skips(mode):
    def sum_while_waiting(config):
        while not config.all_settled(True):
            while not config.all_settled(True):
                yield Say()
            yield from tree_sum(config.agent, [1.0])

    assert run(nx.path_graph(6), sum_while_waiting, **{mode: True}).rounds_without_waits == 0


@pytest.mark.extended("three sweeps")
def test_a_sweep_shows_constant_time_as_constant(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("rings.toml").write_text(f"""
        topology = {{ generator = "ring", agents = 8 }}
        record.plot = false
        [mechanism]
        agent = "{__name__}:settle_after_three"
        rules.limit = 30
    """)
    command = ["sweep", "rings.toml", "--grid", "topology.agents=8,16,24", "--seeds", "0", "--lockstep"]
    command += ["--jobs", "1", "--out", "sizes"]
    for options in ([], ["--metric", "rounds_without_waits"]):
        assert main([*command, *options]) == 0
        printed = capsys.readouterr()
        assert "rounds_without_waits" in printed.out
        assert "a loop was left" in printed.err
    table = vicinal.sweep("rings.toml", {"topology.agents": [8, 16]}, lockstep=True)
    assert list(table["rounds"]) == [12, 24]  # three diameters
    assert list(table["rounds_without_waits"]) == [3, 3]
    assert vicinal.plot_sweep(table, "rounds").axes[0].get_ylabel() == "rounds,\nincluding waits"


def test_the_work_of_a_second_entry_is_not_counted_as_a_wait():
    def enter_twice(config):
        for _ in range(2):
            yield from settle_after_three(config)

    # The first entry's True comes in round 12, when the second has done its three rounds as well.
    result = run(nx.cycle_graph(8), enter_twice, rules={"limit": 8})
    assert (result.rounds, result.rounds_without_waits, result.notices) == (12, None, [])
    assert "turned false again" in get_rounds_remark(result)


FORMS = {
    "float": Say,
    "tuple": lambda x: Say((1, x)),
    "table": lambda x: Say({0: (x, ())}),
    "array": lambda x: Say(np.array([0.0, -x])),
    "long array": lambda x: Say(np.full(1001, -x)),
    "direct": lambda x: Say(to={1: x}),
}


def send_in_turn(config):
    """Agent 0 sends the numbers, with another message after each."""
    for x in config.rules["sent"]:
        yield FORMS[config.rules["form"]](x) if config.agent == 0 else Say()
        yield Say(0)
    return config.rules["returned"][config.agent]


@pytest.mark.extended(but=["float"])
@pytest.mark.parametrize("form", FORMS)
def test_infinity_after_rising_huge_values_gets_a_notice(form):
    result = run(PAIR, send_in_turn, rules={"form": form, "sent": [1e80, 1e160, inf], "returned": [0, 0]})
    assert name_notices(result) == ["divergence"]
    assert result.numbers["diverged"] == {"agent": "0", "peak": 1e160}


@pytest.mark.extended("many runs")
@pytest.mark.parametrize(
    ("sent", "returned", "diverges"),
    [
        ([1e200, 1e300], [inf, 0], True),
        ([1.0], [inf, (-inf, "text", True)], True),
        ([1.0], [np.array([inf]), None], True),
        ([1.0], [0, inf], False),  # an unreachable node that has stayed silent
        ([1.0], [np.zeros(2), inf], False),
        ([1.0], ["inf", None], False),
        ([inf], [inf, inf], False),
        ([1e300, 1e300, inf], [0, 0], False),  # a constant that stands for "far"
        ([1e200, 1e300], [0, 0], False),
    ],
)
def test_only_suspect_infinity_gets_a_notice(sent, returned, diverges):
    result = run(PAIR, send_in_turn, rules={"form": "float", "sent": sent, "returned": returned})
    assert name_notices(result) == (["divergence"] if diverges else [])


def test_a_returned_set_of_sets_is_sorted_in_json():
    def list_edges(config):
        yield Say()
        edges = set(map(frozenset, nx.cycle_graph(6).edges))
        return edges, {(1, edge) for edge in edges}

    edges = sorted(map(sorted, nx.cycle_graph(6).edges))
    assert run(PAIR, list_edges).numbers["values"]["0"] == [edges, [[1, edge] for edge in edges]]
