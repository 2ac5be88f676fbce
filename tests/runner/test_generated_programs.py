"""Generated programs get what the manual's first page promises, also with limits and phases."""

import random

import networkx as nx
import pytest

import vicinal
from tests.runner.generated_programs import Call, draw_graph, interpret, program

pytestmark = pytest.mark.extended("many generated programs")
SHAPES = ["plain", "nested", "roles", "limited"]
CRASH = {"kind": "crash", "at": 0.3, "down": 0.3}


def run_and_interpret(graph, loops, seed, *, has_faults=False):
    """Check a run against the interpreter, and return its result and each agent's calls."""
    mode = {"lockstep": True}
    if has_faults:
        faults = {"loss": 0.15, "duplicate": 0.1, "event": [CRASH | {"agents": [next(iter(graph))]}]}
        mode = {"virtual": True, "overrides": {"faults": faults, "recovery.durable": "snapshot"}}
    rules = {"loops": loops}
    result = vicinal.run(graph, program, rules=rules, seed=seed, **mode)
    calls = {i: [Call(*call) for call in value[2]] for i, value in result.values.items()}
    assert (result.values, result.rounds, result.sent_messages) == interpret(graph, rules, seed, calls)
    return result, calls


def count_waits(island, calls):
    """Check an island's answers. Return the rounds in which it waited, or None for an undecided loop."""
    held_in = {}  # entry of a loop -> the first round in which all conditions held
    last_answers = {}
    waiting_rounds = set()
    for same_call in zip(*(calls[i] for i in island), strict=True):
        entry, round_, _, answer = same_call[0]
        assert {call.answer for call in same_call} == {answer}
        if all(call.condition for call in same_call):
            held_in.setdefault(entry, round_)
        if answer:
            assert entry in held_in
            waiting_rounds.update(range(held_in[entry], round_))
        elif entry in held_in:  # measuring the diameter takes a few rounds even if that is 0
            assert round_ - held_in[entry] <= 3 * nx.diameter(island) + 3
        last_answers[entry] = answer
    return len(waiting_rounds) if all(last_answers.values()) else None


@pytest.mark.parametrize("seed", range(24))
def test_a_right_program_gets_right_answers_and_counts(seed):
    rng = random.Random(seed)
    graph = draw_graph(rng)
    loops = [(shape, rng.randint(2, 12)) for shape in (SHAPES[seed % 4], rng.choice([*SHAPES, "fixed"]))]
    result, calls = run_and_interpret(graph, loops, seed, has_faults=seed % 5 == 0)
    counts = []
    for island in nx.connected_components(graph.to_undirected()):
        waits = count_waits(graph.subgraph(island), calls)
        counts.append(None if waits is None else max(result.values[i][1] for i in island) - waits)
    assert result.rounds_without_waits == (None if None in counts else max(counts))


def test_without_phases_a_run_fails_or_has_no_early_stop():
    outcomes = set()
    for seed in range(12):
        try:
            _, calls = run_and_interpret(
                draw_graph(random.Random(seed)), [("limited_without_phases", 2 + seed)], seed
            )
        except vicinal.RunFailed as error:
            outcomes.add("condition is false" in str(error) or error)
        else:
            assert not any(call.answer and not call.condition for own in calls.values() for call in own)
            outcomes.add(False)
    assert outcomes == {False, True}
