"""Test that all commands give one verdict, on programs that are right or wrong by construction."""

import json
import random
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.results.judge import drawn_programs
from vicinal._cli.entry_point import main

PROGRAMS = drawn_programs.__name__
# As text, 10 and 11 precede 8. The agent 12 has the largest input, and is the one that may leave.
GRAPHS = {
    "path": nx.path_graph([8, 9, 10, 11, 12]),
    "islands": nx.Graph([(8, 9), (10, 11), (11, 12)]),
    "no edges": nx.empty_graph([8, 9, 10, 11, 12]),
}
LEAVES = {"faults.event": [{"kind": "leave", "at": 0.001, "agents": ["12"]}]}
# The run itself has no faults, but those of `simulate` make the agents give up on each other.
GIVES_UP = {"recovery.on_down": "continue", "recovery.grace": 2.5}
# A world waits for every agent, so it allows no departure.
SETTINGS = [
    *((graph, True, None) for graph in GRAPHS),
    *(
        (graph, False, departure)
        for graph in ("path", "islands")
        for departure in (None, "leaves", "gives up")
    ),
]
SEEDS = range(4 * len(SETTINGS))


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@dataclass(frozen=True)
class Program:
    graph: str
    has_world: bool
    departure: str | None
    has_expected: bool
    has_eventually: bool
    estimate_error: int | None
    is_right: bool

    @classmethod
    def draw(cls, seed):
        rng = random.Random(seed)
        choices = ["expected", "eventually", "expected and eventually"]
        if seed >= 2 * len(SETTINGS):  # by now, each setting has had a program that fails
            choices.append("nothing")
        judged = rng.choice(choices)
        return cls(
            *SETTINGS[seed // 2 % len(SETTINGS)],
            has_expected="expected" in judged,
            has_eventually="eventually" in judged,
            estimate_error=rng.choice([None, 0, 3]),
            is_right=seed % 2 == 0,
        )

    @property
    def passes(self):
        """Estimates are not judged, and a wrong value shows only if something looks at it."""
        return self.is_right or not (self.has_expected or self.has_eventually)

    def list_answers(self):
        """Return the largest input that each agent can learn of. An agent's input is twice its node."""
        graph = GRAPHS[self.graph]
        staying = graph.subgraph(node for node in graph if node != 12 or self.departure != "leaves")
        groups = [staying] if self.has_world else nx.connected_components(staying)
        return dict.fromkeys(graph) | {node: 2 * max(group) for group in groups for node in group}

    def run(self, **settings):
        graph = GRAPHS[self.graph]
        overrides = {None: {}, "leaves": LEAVES, "gives up": GIVES_UP}[self.departure] | settings
        if self.has_eventually:
            overrides["mechanism.eventually"] = [f"{PROGRAMS}:are_even"]
        return vicinal.run(
            graph,
            agent=drawn_programs.largest,
            world=drawn_programs.tell_largest if self.has_world else None,
            private={i: int(i == 10 and not self.is_right) for i in graph},
            rules={
                "has_world": self.has_world,
                "estimates": self.estimate_error is not None,
                "estimate_error": self.estimate_error,
            },
            expected=self.list_answers() if self.has_expected else None,
            overrides=overrides,
            virtual=True,
            plot=False,
        )


def test_the_drawn_programs_have_each_feature_with_both_verdicts():
    programs = [Program.draw(seed) for seed in SEEDS]
    for passes in (True, False):
        drawn = [program for program in programs if program.passes == passes]
        assert {(p.graph, p.has_world, p.departure) for p in drawn} == set(SETTINGS)
        assert {(p.has_expected, p.has_eventually) for p in drawn} >= {(True, False), (False, True)}
        assert {p.estimate_error for p in drawn} == {None, 0, 3}
        assert {p.has_world for p in drawn} == {False, True}


@pytest.mark.extended("runs each program in five ways")
@pytest.mark.parametrize("seed", SEEDS)
def test_all_commands_give_the_verdict_that_a_program_has_by_construction(seed, capsys):
    program = Program.draw(seed)
    result = program.run()
    scenario = str(Path(result.run_dir) / "resolved.json")
    verdicts = {
        "run": result.passed,
        "open_run": vicinal.open_run(result.run_dir).passed,
        "check": main(["check", result.run_dir]),
        "sweep": main(["sweep", scenario, "--seeds", "0", "--jobs", "1", "--quiet"]),
        "simulate": main(["simulate", scenario, "--seeds", "0-2", "--jobs", "1", "--quiet"]),
    }
    code = 0 if program.passes else 1
    is_refused = program.graph != "path" and not program.has_world  # `simulate` cannot check islands
    assert verdicts == {
        **dict.fromkeys(["run", "open_run"], program.passes),
        **dict.fromkeys(["check", "sweep"], code),
        "simulate": 2 if is_refused else code,
    }, program
    violations = [line for line in capsys.readouterr().out.splitlines() if line.startswith("  ! ")]
    assert all(re.match("  ! fails even in lockstep: (agent|expected|are_even)", line) for line in violations)


def simulate_pair(function, capsys, **sections):
    """Simulate one seed of two asynchronous agents, and return the violations."""
    mechanism = {"agent": f"{PROGRAMS}:{function}", **sections.pop("mechanism")}
    scenario = {"topology": {"edges": [["a", "b"]]}, "mechanism": mechanism, "synchrony": {"mode": "free"}}
    Path("pair.json").write_text(json.dumps(scenario | sections))
    main(["simulate", "pair.json", "--seeds", "0", "--jobs", "1", "--json"])
    return [text for seed in json.loads(capsys.readouterr().out)["failed"] for text in seed["violations"]]


def strike(kind, **fields):
    return {"event": [{"kind": kind, "at": 0.3, "agents": ["b"], **fields}]}


@pytest.mark.parametrize("faults", [strike("amnesia", down=0.1), strike("leave")], ids=["amnesia", "leave"])
@pytest.mark.parametrize("offset", [0, 1])
def test_losing_an_agent_or_its_state_fails_only_a_function_that_is_wrong_anyway(faults, offset, capsys):
    judged = {"expected": 0, "eventually": [f"{PROGRAMS}:are_zero"], "rules": {"offset": offset}}
    violations = simulate_pair("count_lives", capsys, mechanism=judged, faults=faults)
    named = [text.removeprefix("fails even in lockstep: ").split()[0] for text in violations]
    assert named == (["are_zero:", "agent"] if offset else [])


def test_another_fault_can_fail_a_condition_of_asynchronous_agents_but_not_their_expected_answer(capsys):
    judged = {"expected": 0, "eventually": [f"{PROGRAMS}:are_zero"]}
    (violation,) = simulate_pair("count_silent_ticks", capsys, mechanism=judged, faults={"slow": {"b": 3.0}})
    assert violation.startswith("at the end: are_zero: fails")


@pytest.mark.extended("repeats a seed in another process")
@pytest.mark.parametrize(("expected", "code"), [(0, 0), (1, 0), (2, 1)])
def test_async_agents_fail_if_their_answer_is_wrong_with_and_without_faults(expected, code, capsys):
    shutil.copy(drawn_programs.__file__, "drawn_listeners.py")
    function = "drawn_listeners:hear_from_neighbour"
    scenario = {
        "topology": {"edges": [["a", "b"]]},
        "mechanism": {"agent": function, "duration": 2, "expected": expected},
        "faults": {"delay": [1.2, 1.3]},
    }
    Path("async.json").write_text(json.dumps(scenario))
    assert main(["simulate", "async.json", "--seeds", "0", "--json"]) == code
    failure = json.loads(capsys.readouterr().out)["failure"]
    assert "returned 1 instead of 2" in failure["reason"] if code else failure is None


@pytest.mark.extended("simulates nine agents")
def test_simulate_fails_a_mechanism_that_does_not_converge_as_a_run_does(capsys):
    short = ["star-9", "--set", "stopping.max_rounds=5"]
    assert not vicinal.run("star-9", overrides={"stopping.max_rounds": 5}, lockstep=True, plot=False).passed
    assert main(["simulate", *short, "--seeds", "0", "--jobs", "1"]) == 1
    assert "9 agents did not converge" in capsys.readouterr().out


@pytest.mark.extended("simulates eight agents")
def test_simulate_passes_a_mechanism_that_records_no_threshold():
    assert main(["simulate", "transformer-8", "--seeds", "0", "--jobs", "1"]) == 0


def test_check_replays_the_islands_of_a_world_together_and_notices_another_value(capsys):
    run_dir = Path(Program("islands", True, None, False, False, None, is_right=True).run().run_dir)
    assert main(["check", str(run_dir)]) == 0
    (reports,) = run_dir.glob("*.jsonl")
    reports.write_text(reports.read_text().replace('"value":24', '"value":18', 1))
    capsys.readouterr()
    assert main(["check", str(run_dir), "--json"]) == 1
    lines = json.loads(capsys.readouterr().out)["lines"]
    assert [line["name"] for line in lines if line["verdict"] == "fail"] == ["replay"]


def test_check_says_that_strict_notices_have_failed_a_run_but_passes_it(capsys):
    strict = {"notices.strict": True, "record.agents": 1}
    result = Program("path", False, None, True, False, 0, is_right=True).run(**strict)
    assert not result.passed
    assert main(["check", result.run_dir]) == 0
    assert "the run failed  notices.strict forbids sampled-record" in capsys.readouterr().out
