"""Pair each public verdict with a case in which it checks nothing, and with a sound twin.

The twin passes. The empty case fails if it tests a user's agents, and otherwise says "not checked".
"""

import argparse
import contextlib
import inspect
import json
from pathlib import Path

import pytest

import vicinal
from tests.harness.network import Network, Trace, parts_of
from tests.results.judge import verdict_subjects as subjects
from tests.results.judge.verdict_subjects import all_ok, all_return_42, answer, greet, store
from vicinal import Simulation, agents, explore, search
from vicinal._cli import entry_point
from vicinal._show.page.listed_run import summarise_run
from vicinal.agents import Operation, Register, linearizable
from vicinal.mechanisms import testing as kit

pytestmark = pytest.mark.vicinal_unchecked

PAIR = [("a", "b")]
PATH = [("a", "b"), ("b", "c")]
VALUES = {"a": 100.0, "b": 40.0, "c": 20.0}
SOON, NEVER = {"wait": 0.5}, {"wait": 99}
LOCKSTEP = {"private": VALUES, "lockstep": True}


def crash(at, names="a", down=0.1):
    return {"event": [{"kind": "crash", "at": at, "agents": list(names), "down": down}]}


def command(*words):
    assert entry_point.main([*map(str, words)]) == 0


def write_scenario(mechanism, **sections):
    scenario = {"topology": {"edges": PATH}, "record": {"plot": False}, "mechanism": mechanism, **sections}
    Path("case.json").write_text(json.dumps(scenario))
    return "case.json"


def auction(name, **sections):
    return write_scenario({"name": f"{subjects.__name__}:{name}"}, environment={"values": VALUES}, **sections)


def crashing_auction(at):
    return auction("Auction", faults=crash(at), recovery={"restart": True})


def async_scenario(rules):
    function, condition = (f"{subjects.__name__}:{name}" for name in ("answer", "all_return_42"))
    return write_scenario({"agent": function, "duration": 1, "rules": rules, "eventually": [condition]})


def simulate(rules=SOON, **options):
    return Simulation(PAIR, answer, rules=rules, duration=1, **options)


def tell_story(ends_with_run):
    with simulate(eventually=[all_ok]) as simulation:
        simulation.advance(0.1)
        if ends_with_run:
            simulation.run()


def search_store(answers):
    options = {"rules": {"answers": answers}, "eventually": [linearizable(Register())]}
    search(PAIR, store, seeds=range(2), duration=1, **options)


ALL_FAULTS = ["loss", "duplicate", "delay", "crash", "pause"]


def explore_answers(steps=1500, rules=SOON, eventually=(all_return_42,), **options):
    explore(
        PAIR, answer, steps=steps, rules=rules, duration=2, eventually=eventually, progress=False, **options
    )


def compare_with_lockstep(crash_at):
    network = Network(parts_of(PATH), greet, faults=crash(crash_at))
    network.run()
    network.assert_equals_lockstep()


def wait_for_results(combine):
    network = Network(parts_of(PATH), greet)
    network.run_until(lambda: combine(agent.result == 1 for agent in network.agents.values()))


def check_edges(seconds):
    network = Network(parts_of(PATH), greet)
    network.advance(seconds)
    network.trace.assert_only_along(network.configs)


def run_in_processes(rules):
    vicinal.run(PAIR, answer, rules=rules, duration=0.5, hosts=1, eventually=[all_return_42])


def search_answers(rules):
    search(PAIR, answer, seeds=2, rules=rules, duration=1, eventually=[all_return_42])


def sweep_answers(rules):
    (row,) = vicinal.sweep(async_scenario(rules), seeds=[0], jobs=1, library="pyarrow").to_pylist()
    assert row["kept"], row["verdict"]


def run_virtually(rules, **options):
    vicinal.run(PAIR, answer, rules=rules, duration=1, virtual=True, out=False, **options)


def all_return_1(net):
    return set(net.results.values()) == {1}


def run_in_rounds(**options):
    result = vicinal.run(
        PATH, greet, overrides={"recovery.restart": True}, virtual=True, out=False, **options
    )
    assert result.passed, result.verdict


def check_crashing_run(at):
    vicinal.run(async_scenario(SOON), faults=crash(at), virtual=True, out="run")
    command("check", "run")


def run_and_then(verb, name):
    vicinal.run(auction(name), lockstep=True, out="run", warn=lambda text: None)
    command(verb, "run")


def settle(month):
    Path("street.toml").write_text(
        'name = "street"\nenvironment = { capacities = [9.0], price_cap = 5 }\nmechanism.name = "summary"\n'
        "fallback = { a = 3.0, b = 3.0, c = 3.0 }\ndecisions = { interval = 900, guard = 10, step = 0.001 }\n"
        'topology.edges = [["a", "b"], ["b", "c"]]\n'
    )
    rows = "".join(f"2027-01-05 00:{minute},{i},-1,7\n" for minute in ("00", "15") for i in "abc")
    Path("day.csv").write_text("time,agent,theta,sigma\n" + rows)
    command("run", "street.toml", "--inputs", "day.csv", "--virtual", "--out", "day")
    for i in "abc":
        with Path(f"{i}.json").open("w") as file, contextlib.redirect_stdout(file):
            command("ledger", f"day/{i}", "--statement", month)
    command("settle", "--json", "a.json", "b.json", "c.json")


# (the verdict, a function that asks for it, the argument of the empty case, that of the twin, the notice)
CASES = [
    ("Simulation", lambda at: simulate(faults=crash(at)).run(), 0.9, 0.2, "before any of its fault events"),
    (
        "search",
        lambda given: search(PAIR, answer, seeds=1, rules=SOON, always=given),
        [],
        [all_ok],
        "no cond",
    ),
    ("linearizable", search_store, ["write"], ["write", "read"], "no operation 'read' returned"),
    ("explore", lambda kinds: explore_answers(without=kinds), ALL_FAULTS, [], "tried no fault"),
    ("explore", explore_answers, 200, 1500, "fewer than 10 runs"),
    ("explore", lambda given: explore_answers(eventually=given), [], [all_ok], "no condition was given"),
    ("Network.assert_equals_lockstep", compare_with_lockstep, 50, 0.01, "before any of its fault events"),
    ("Network.run_until", wait_for_results, iter, all, "returned a generator"),
    ("Trace.assert_only_along", check_edges, 0, 1, "no message was delivered"),
    ("run", lambda name: vicinal.run(auction(name), lockstep=True), "ForgetsReturn", "Auction", "efficiency"),
    ("run", lambda name: vicinal.run(auction(name), lockstep=True), "ForgetsAll", "Auction", "is_feasible()"),
    (
        "run",
        lambda name: vicinal.run(auction(name), lockstep=True),
        "ListsClaims",
        "Auction",
        "Claims('indiv",
    ),
    ("run", lambda at: vicinal.run(crashing_auction(at), virtual=True), 50, 0.01, "its fault events"),
    (
        "compare",
        lambda kind: vicinal.compare(PATH, [kind], library="pyarrow", **LOCKSTEP),
        subjects.ForgetsReturn,
        subjects.Auction,
        "efficiency",
    ),
    (
        "sweep",
        lambda at: vicinal.sweep(crashing_auction(at), seeds=[0], jobs=1, library="pyarrow"),
        50,
        0.01,
        "1 of 1 run passed, but partly not checked",
    ),
    ("check_claims", lambda name: kit.check_claims(auction(name)), "ForgetsReturn", "Auction", "efficiency"),
    (
        "check_scenario",
        lambda name: kit.check_scenario(auction(name), storms=0),
        "IgnoresLies",
        "Auction",
        "no report of a was changed",
    ),
    (
        "search_false_inputs",
        lambda problem: vicinal.search_false_inputs(*problem(), runs=8),
        lambda: ("convex-street-3", ["house"]),
        lambda: (auction("Auction"), ["a"]),
        "no false input was usable",
    ),
    (
        "find_equilibria",
        lambda runs: vicinal.find_equilibria(auction("Auction"), ["a"], runs),
        1,
        None,
        "ended at the limit of 1 run",
    ),
    ("vicinal show", lambda name: run_and_then("show", name), "ForgetsAll", "Auction", "partly not checked"),
    ("vicinal check", lambda name: run_and_then("check", name), "ForgetsReturn", "Auction", "no optimum"),
    (
        "vicinal sweep",
        lambda name: command("sweep", auction(name), "--seeds", 0, "--lockstep", "--jobs", 1),
        "ForgetsReturn",
        "Auction",
        "efficiency",
    ),
    (
        "vicinal simulate",
        lambda at: command("simulate", crashing_auction(at), "--seeds", 0),
        50,
        0.01,
        "before any of its fault events",
    ),
    ("vicinal settle", settle, "2027-02", "2027-01", "no confirmed decision"),
]

FAILING_CASES = [
    (
        "vicinal deviate",
        lambda name: command("deviate", auction(name), "--agent", "a", "--strategy", "scale"),
        "IgnoresLies",
        "Auction",
        "changed a report",
    ),
    (
        "Simulation",
        lambda at: simulate(faults=crash(at), always=[all_ok]).run(),
        0.9,
        0.2,
        "its fault events",
    ),
    ("Simulation", tell_story, False, True, "all_ok was never evaluated"),
    ("Simulation", lambda r: simulate(r, always=[all_return_42]).run(), NEVER, SOON, "no agent returned"),
    (
        "Simulation",
        lambda names: simulate(faults=crash(0.2, names, "forever"), eventually=[all_ok]).run(),
        "ab",
        "a",
        "every agent was down",
    ),
    ("linearizable", search_store, [], ["write", "read"], "no operation returned"),
    (
        "check_linearizable",
        lambda returned: agents.check_linearizable([Operation("a", "read", (), 0, returned)], Register()),
        None,
        1,
        "no operation returned",
    ),
    ("search", search_answers, NEVER, SOON, "no agent returned"),
    ("explore", lambda rules: explore_answers(rules=rules), NEVER, SOON, "no agent returned"),
    ("run", run_in_processes, NEVER, {"wait": 0}, "no agent returned"),
    ("run", lambda rules: run_virtually(rules, always=[all_return_42]), NEVER, SOON, "`results`"),
    ("run", lambda at: run_virtually(SOON, faults=crash(at), always=[all_ok]), 0.9, 0.2, "its fault events"),
    ("run", lambda given: run_in_rounds(eventually=[given]), all_ok, all_return_1, "in rounds has none"),
    ("run", lambda at: run_in_rounds(expected=1, faults=crash(at)), 50, 0.01, "let an event strike earlier"),
    ("sweep", sweep_answers, NEVER, SOON, "no agent returned"),
    (
        "vicinal run",
        lambda r: command("run", async_scenario(r), "--virtual"),
        NEVER,
        SOON,
        "no agent returned",
    ),
    (
        "vicinal simulate",
        lambda r: command("simulate", async_scenario(r), "--seeds", 0),
        NEVER,
        SOON,
        "no agent",
    ),
    ("vicinal check", check_crashing_run, 0.9, 0.2, "its fault events"),
]

WITHOUT_VERDICT = {
    *("join", "message", "mqtt_broker", "open_run", "plot", "plot_sweep", "program", "round_number_case"),
    *("compose", "connect", "live_average", "run_program", "run_rounds", "with_any_neighbours"),
    *("vicinal broker", "vicinal watch"),
    *(f"vicinal {name}" for name in ("agent", "completion", "compose", "cut", "deploy", "export", "heal")),
    *(f"vicinal {name}" for name in ("network", "new", "plot", "scenarios", "schema")),
}
# They show the result of `run`, in the same words.
LIKE_RUN = {"run_async", "vicinal decide", "vicinal page", "vicinal record", "vicinal start"}
# They bring their own cases, or require an exact outcome, so no argument leaves them nothing to examine.
NEVER_EMPTY = {
    *("check_case", "check_learning", "check_mechanism", "check_utility"),
    *("undetected_alterations", "Trace.assert_kinds", "vicinal doctor", "vicinal reproduce"),
}
# It prints the number of decisions that it has compared.
COUNTED = {"vicinal ledger"}


def as_parameter(case):
    verdict, ask, *_, notice = case
    marks = [pytest.mark.processes, pytest.mark.broker] if ask is run_in_processes else []
    return pytest.param(*case[1:], id=f"{verdict}: {notice}", marks=marks)


@pytest.mark.extended(
    but=[
        "Network.run_until: returned a generator",
        "Trace.assert_only_along: no message was delivered",
        "run: is_feasible()",
        "compare: efficiency",
    ]
)
@pytest.mark.parametrize(("ask", "empty", "sound", "notice"), list(map(as_parameter, CASES)))
def test_only_the_empty_case_says_not_checked(ask, empty, sound, notice, tmp_path_factory, caplog, capsys):
    def list_notices(argument):
        caplog.clear()
        with contextlib.chdir(tmp_path_factory.mktemp("case")):
            ask(argument)
        text = "\n".join([*caplog.messages, *capsys.readouterr()])
        return " ".join(text.split()) if "not checked" in text else ""

    assert notice in list_notices(empty)
    assert list_notices(sound) == ""


@pytest.mark.extended(
    only=["run: no agent returned", "sweep: no agent returned", "vicinal simulate: no agent"]
)
@pytest.mark.parametrize(("ask", "empty", "sound", "reason"), list(map(as_parameter, FAILING_CASES)))
def test_only_the_empty_case_fails(ask, empty, sound, reason, tmp_path_factory, capsys, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))  # `simulate` repeats a seed elsewhere
    with contextlib.chdir(tmp_path_factory.mktemp("case")):
        ask(sound)
    with contextlib.chdir(tmp_path_factory.mktemp("case")), pytest.raises(AssertionError) as caught:
        ask(empty)
    text = " ".join("\n".join([str(caught.value), *capsys.readouterr()]).split())
    assert "nothing was tested" in text
    assert reason in text


def test_a_rate_of_loss_and_a_condition_on_absence_fail_no_run():
    assert simulate(faults={"loss": 1e-9}, always=[all_ok]).run().results
    assert not simulate(NEVER, always=[lambda net: not net.results]).run().results


@pytest.mark.processes
@pytest.mark.broker
@pytest.mark.extended("starts processes")
@pytest.mark.parametrize(
    ("kind", "sections", "reason"),
    [("always", {}, "the run has no other check"), ("eventually", {"faults": crash(50)}, "its fault events")],
)
def test_a_run_in_processes_fails_if_it_tests_nothing(kind, sections, reason, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    name = subjects.__name__
    mechanism = {"agent": f"{name}:answer", "rules": {"wait": 0}, kind: [f"{name}:all_ok"]}
    result = vicinal.run(write_scenario(mechanism, **sections), out=False)
    assert not result.passed
    assert reason in result.verdict


def test_the_table_names_every_command_and_public_function():
    parser = entry_point._build_parser()
    (commands,) = (action for action in parser._actions if isinstance(action, argparse._SubParsersAction))
    public = {f"vicinal {name}" for name in commands.choices}
    for module in (vicinal, agents, kit):
        public |= {name for name in module.__all__ if inspect.isfunction(getattr(module, name))}
    for kind in (Network, Trace):
        public |= {f"{kind.__name__}.{name}" for name in dir(kind) if name.startswith("assert")}
    named = (
        {case[0] for case in (*CASES, *FAILING_CASES)} | WITHOUT_VERDICT | LIKE_RUN | NEVER_EMPTY | COUNTED
    )
    assert named - {"Simulation", "Network.run_until"} == public


@pytest.mark.extended(only=["mechanism0-unchecked-finished, not checked"])
@pytest.mark.parametrize(
    ("mechanism", "state", "words"),
    [
        (
            {"agent": f"{subjects.__name__}:greet"},
            "unchecked",
            "finished, not checked",
        ),
        (
            {"name": f"{subjects.__name__}:ForgetsReturn"},
            "partial",
            "passed, but partly not checked: efficiency",
        ),
    ],
)
def test_every_view_words_a_verdict_alike(mechanism, state, words, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    inputs = {"environment": {"values": VALUES}} if state == "partial" else {}
    scenario = write_scenario(mechanism, **inputs)
    result = vicinal.run(scenario, lockstep=True, out="run")
    assert (result.passed, result.verdict) == (True, words if state == "unchecked" else "kept")
    assert words in repr(result)
    assert words.capitalize() in result._repr_html_()
    assert summarise_run(Path("run"))["state"] == state
    command("show", "run")
    assert words in capsys.readouterr().out
    command("run", scenario, scenario, "--lockstep", "--quiet")
    assert capsys.readouterr().out.splitlines()[-1].split(maxsplit=1)[1] == words.partition(":")[0]


def test_a_condition_gets_the_real_results_while_they_are_empty():
    def keep_first_results(net):
        assert type(net.results) is dict
        assert net.memory.setdefault("first", net.results) is net.results

    assert simulate(SOON, always=[keep_first_results]).run().results


def test_a_conditions_own_attribute_called_results_gives_no_notice(caplog):
    class Recorder:
        results = ()

        def __call__(self, net):
            return len(self.results) < len(net.states)

    simulate(NEVER, always=[Recorder()]).run()
    assert "no agent returned" not in caplog.text
