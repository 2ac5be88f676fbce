"""Test the commands on scenarios of async agents."""

import json
import re
import shlex
import shutil
import time
import tomllib
from argparse import Namespace
from pathlib import Path

import pytest

from tests.deploy.deployment import WAIT, Deployment
from tests.explore import hosted_examples
from vicinal import run
from vicinal._cli.cut_command import cut_link
from vicinal._cli.entry_point import main
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal._results.record.run_files.message_diagram import read_diagram
from vicinal.broker import topics
from vicinal.runner._launch.broker_users import create_agent_grant
from vicinal.topologies import load_scenario

ROOT = Path(__file__).parents[2]
SCENARIO = """
topology = { nodes = ["a", "b"], edges = [["a", "b"]] }
record = { plot = false }

[mechanism]
agent = "async_examples:chat"
duration = 2
always = ["async_examples:nobody_is_silent"]
eventually = ["async_examples:nobody_is_silent"]
"""
CUT = 'faults={ event = [{ kind = "cut", at = 0.2, links = [["a", "b"]], lasts = 1 }] }'
HOLD = 'faults={ event = [{ kind = "hold", at = 0, links = [["a", "b"]], lasts = 1, duplicate = true }] }'
STALL = 'faults={ event = [{ kind = "pause", at = 0, agents = ["a"], lasts = 1, turns = 2 }] }'
MISBEHAVE = ["mechanism.agent=async_examples:misbehave", "mechanism.always=[]", "mechanism.eventually=[]"]


@pytest.fixture(scope="module")
def scenario(tmp_path_factory):
    folder = tmp_path_factory.mktemp("async")
    shutil.copy(hosted_examples.__file__, folder / "async_examples.py")
    (folder / "chat.toml").write_text(SCENARIO)
    return folder / "chat.toml"


@pytest.fixture
def command(capsys, tmp_path, monkeypatch):
    """Return a function that runs a command in ``tmp_path``, checks its exit code and returns its output."""
    monkeypatch.chdir(tmp_path)

    def call(*words, code=0, settings=()):
        found = main([*map(str, words), *(word for text in settings for word in ("--set", text))])
        printed = capsys.readouterr()
        assert found == code, printed
        return printed.out + printed.err

    return call


def read_page_data(path):
    return json.loads(Path(path).read_text().partition('id="saved">')[2].partition("</script>")[0])["run"]


def test_a_virtual_run_is_shown_in_seconds(command, scenario):
    printed = command("run", scenario, "--virtual", "--out", "run") + command("show", "run")
    assert "virtual time       2.0 s" in printed
    printed += command("check", "run")
    assert "6 checks pass" in printed
    record = command("export", "run", "--table", "record")
    assert record.startswith("agent,seconds,time,name,value\r\na,0.02,")
    printed += (
        record + command("show", scenario) + command("sweep", scenario, "--seeds", "0-1", "--jobs", "1")
    )
    assert "virtual_seconds" in printed
    assert "round" not in printed.replace('durable = "round"', "")
    assert "tick" not in printed
    assert json.loads(Path("run/result.json").read_text())["states"]["a"] == {"silent": []}
    assert not Path("run/diagram.json").exists()


def test_figures_have_an_axis_in_seconds(scenario, tmp_path):
    result = run(scenario, virtual=True, out=tmp_path / "run")
    (axes,) = result.plot("silent").axes
    labels = dict(zip(axes.get_xticks(), (label.get_text() for label in axes.get_xticklabels()), strict=True))
    assert (axes.get_xlabel(), labels[axes.get_xlim()[1]]) == ("seconds", "2")
    assert "2 agents, 2 s, passed" in repr(result)


def test_check_notices_an_edited_state(command, scenario):
    command("run", scenario, "--virtual", "--out", "run")
    reports = Path("run/accounts.jsonl")
    reports.write_text(reports.read_text().replace('"silent"', '"other":1,"silent"', 1))
    assert "FAIL: replay" in command("check", "run", code=1)


def test_a_violation_fails_its_check_and_the_page_has_the_diagram(command, scenario):
    printed = command("run", scenario, "--virtual", "--out", "run", code=1, settings=[CUT])
    assert "failed its checks: nobody_is_silent at 0.7" in printed
    assert command("check", "run", code=1).split("1 FAIL:")[1].split()[0] == "nobody_is_silent"
    command("page", "run", "--save", "page.html")
    data = read_page_data("page.html")
    assert data["tick"] == 0.02
    assert {"cut", "lost", "delivered", "failure", "pending"} == {
        event[1] for event in data["sketch"]["diagram"]
    }


@pytest.mark.extended(only=["always"])
@pytest.mark.parametrize("kind", ["always", "eventually"])
def test_a_condition_that_raises_fails_with_its_line(command, scenario, kind):
    settings = [f'mechanism.{kind}=["async_examples:misspelt"]']
    printed = command("run", scenario, "--virtual", code=1, settings=settings)
    assert "it raised KeyError: 'nobody'" in printed
    assert "async_examples.py, line" in printed


def test_agents_that_are_down_at_the_end_have_no_state(command, scenario):
    settings = [
        'topology={ generator = "path", agents = 4 }',
        'faults={ event = [{ kind = "crash", at = 1.9, agents = ["a01", "a02"], down = "forever" }] }',
    ]
    result = json.loads(
        command("run", scenario, "--virtual", "--json", "--quiet", "--out", "run", settings=settings)
    )
    assert (list(result["states"]), result["died"]) == (["a00", "a03"], {"a01": 1.9, "a02": 1.9})
    assert "6 checks pass" in command("check", "run")


@pytest.mark.extended(but=["mode0"])
@pytest.mark.parametrize("mode", [["--virtual"], pytest.param([], marks=pytest.mark.processes)])
def test_an_exception_keeps_the_record_and_the_diagram(command, scenario, mode):
    settings = [*MISBEHAVE, "mechanism.rules.how=raise"]
    printed = command("run", scenario, *mode, "--quiet", "--out", "run", code=1, settings=settings)
    *traceback, error = printed.splitlines()
    assert (traceback[0], traceback[-1]) == ("Traceback (most recent call last):", "OSError: broken")
    assert "agent a raised OSError: broken" in error
    assert ",before,1.0" in command("export", "run", "--table", "record")
    command("page", "run", "--save", "page.html")
    assert ["delivered", "a", "b", "'hello'"] in [
        e[1:] for e in read_page_data("page.html")["sketch"]["diagram"]
    ]


@pytest.mark.parametrize(
    "text",
    ["", "[]", '{"format": 2, "events": [[0, "a", null, null, ""]]}', '{"format": 1, "events": [[1], 2]}'],
)
def test_an_unreadable_diagram_says_so(tmp_path, text):
    (tmp_path / "diagram.json").write_text(text)
    ((_, kind, _, _, said),) = read_diagram(tmp_path)
    assert f"{kind} {said}".startswith("diagram.json cannot be read: ")


@pytest.mark.processes
def test_cut_separates_running_agents(scenario, tmp_path):
    def watch(agent, progress):
        if progress["kind"] and not (tmp_path / "run" / "cuts.json").exists():
            cut_link(Namespace(agents=["a", "b"], run=tmp_path / "run"))

    result = run(scenario, overrides={"mechanism.duration": 3}, out=tmp_path / "run", watch=watch)
    assert result.states == {"a": {"silent": ["b"]}, "b": {"silent": ["a"]}}
    assert [check.verdict for check in result.checks] == ["not checked", "fail"]


@pytest.mark.extended("starts another program")
def test_simulate_prints_shrunk_faults_and_a_command_that_replays_them(command, scenario):
    storm = "faults={ duplicate = 0.1, storm = { between = [0, 1], partition = 2, lasts = [0.8, 1.0] } }"
    printed = command("simulate", scenario, "--quiet", code=1, settings=[storm])
    table = tomllib.loads("[faults]" + printed.partition("[faults]")[2].partition("sequenceDiagram")[0])
    assert [event["kind"] for event in table["faults"].pop("event")] == ["partition"]
    assert not table["faults"]
    replay = shlex.split(printed.partition("replay: vicinal ")[2])
    assert printed.splitlines()[1] in command(*replay, code=1)


@pytest.mark.extended("repeats the replay of an explored failure, through the command")
def test_explore_prints_a_command_that_replays_its_failure(command, scenario):
    printed = command("simulate", scenario, "--explore", "--quiet", code=1, settings=["mechanism.fifo=true"])
    assert "FAILED; shrunk" in printed.splitlines()[0]
    replay = shlex.split(printed.partition("replay: vicinal ")[2])
    assert printed.splitlines()[1] in command(*replay, code=1)


@pytest.mark.extended("starts another program")
def test_a_pass_says_what_was_not_tried(command, scenario):
    words = ["--explore", "--seed", 3, "--steps", 2500, "--without", "loss,delay", "--without", "crash,pause"]
    data = json.loads(command("simulate", scenario, *words, "--quiet-period", 0.5, "--json", "--quiet"))
    assert (data["failure"], data["faults"], data["quiet"]) == (None, {}, 0.5)
    assert data["not_tried"][:4] == ["loss", "delay", "crash", "pause"]
    assert "no fault was injected" in command("simulate", scenario, "--seeds", 0)


@pytest.mark.extended("starts another program")
def test_explore_takes_holds_seconds_and_jobs(command, scenario):
    words = ["--explore", "--quiet", "--hold", "--without", "loss,duplicate,delay,crash,pause"]
    printed = command("simulate", scenario, *words, "--seconds", 600, "--jobs", 2, code=1)
    assert re.match(r"--seed \d+ FAILED; shrunk", printed)
    assert 'kind = "hold"' in printed
    replay = shlex.split(printed.partition("replay: vicinal ")[2])
    assert printed.splitlines()[1] in command(*replay, code=1)


MASKED = """
import asyncio, ssl

async def greet(reader, writer):
    writer.write(ssl.RAND_bytes(8))  # unlike `random` and `os.urandom`, it follows no seed
    writer.close()

async def agent(node):
    await asyncio.start_server(greet, port=7000)
    await asyncio.sleep(0.1)
    reader, writer = await asyncio.open_connection(node.neighbours[0], 7000)
    assert len(await reader.read(8)) == 8
    await asyncio.sleep(9)
"""


@pytest.mark.extended("starts another program")
def test_explore_takes_short_reads_and_bytes_that_vary(command, scenario):
    scenario.with_name("masked_example.py").write_text(MASKED)
    settings = [*MISBEHAVE, "mechanism.agent=masked_example:agent", "mechanism.intercept=true"]
    words = ["--explore", "--quiet", "--short-reads", "--without", "loss,delay,crash,pause"]
    printed = command("simulate", scenario, *words, code=1, settings=settings)
    replay = shlex.split(printed.partition("replay: vicinal ")[2].splitlines()[0])
    assert "short read of" in printed
    assert printed.splitlines()[1] in command(*replay, code=1)


@pytest.mark.extended("starts another program")
def test_explore_takes_stalls(command, scenario):
    words = ["--explore", "--quiet", "--stall", "--steps", 5000, "--json"]
    printed = command("simulate", scenario, *words, settings=["mechanism.always=[]"])
    assert json.loads(printed)["faults"]["stall"] > 0


@pytest.mark.parametrize("setting", [STALL.replace('"a"', '"a00"'), "faults.short_reads=0.5"])
def test_other_mechanisms_refuse_stalls_and_short_reads(command, setting):
    assert "only simulated async agents" in command("run", "ring-12", "--virtual", code=2, settings=[setting])


def test_simulate_notices_the_order_of_a_set(command, scenario):
    settings = [*MISBEHAVE, "mechanism.agent=async_examples:send_in_set_order"]
    assert "PYTHONHASHSEED" in command("simulate", scenario, "--seeds", "0-1", code=1, settings=settings)


@pytest.mark.extended(
    only=[
        "words11-expected --virtual",
        "words16-turns: processes cannot stall",
        "run --quiet --set faults.drift=0.1-expected --virtual",
        "run --quiet --set mechanism.agent=async_examples:misspelt-`async def agent(node)`",
        "run --quiet --set 'mechanism.always=[\"async_examples:chat\"]'-plain functions",
        'run --quiet --set \'mechanism={name="protocol",agent="async_examples:chat"}\'-set it to "async"',
    ]
)
@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("run --quiet --lockstep", "no rounds"),
        ("sweep --lockstep", "no rounds"),
        ("run --quiet --workers dask://127.0.0.1:1 --set mechanism.intercept=true", "only a simulation"),
        ("deviate --agent a --strategy overstate", "no payoffs"),
        ("simulate --explore --without crashes", "--without: got 'crashes'; expected some of loss"),
        ("simulate --explore --quiet-period 3", "--quiet-period: got 3 s"),
        ("simulate --explore --steps 0", "--steps: got 0"),
        ("simulate --explore --seeds 0-9", "takes one seed"),
        ("simulate --hold", "needs --explore"),
        ("simulate --explore --minority a,b", "--minority: got ['a', 'b']"),
        ("simulate --explore --sometimes async_examples:absent", "--sometimes: 'async_examples:absent'"),
        (f"run --quiet --set '{HOLD}'", "expected --virtual"),
        (f"compose --out x --set '{HOLD}'", "cannot hold messages"),
        (f"run --quiet --virtual --set mechanism.fifo=true --set '{HOLD}'", "a late copy"),
        ("simulate --stall", "needs --explore"),
        ("simulate --explore --short-reads", "--short-reads: only simulated TCP"),
        (f"run --quiet --set '{STALL}'", "turns: processes cannot stall"),
        (f"compose --out x --set '{STALL}'", "turns: containers cannot stall"),
        ("run --quiet --virtual --set faults.short_reads=0.5", "with `intercept`"),
        ("simulate --steps 9", "needs --explore"),
        ("run --quiet --set faults.drift=0.1", "expected --virtual"),
        ("compose --out x --set faults.drift=0.1", "the machine's clock"),
        ("simulate --jobs 2", "seed by seed"),
        ("run --quiet --set stopping.tolerance=1e-6", "set mechanism.duration"),
        ("run --quiet --set recovery.restart=false", "always restart"),
        ("run --quiet --set synchrony.mode=rounds", 'expected "free"'),
        ("run --quiet --set mechanism.duration=0", "seconds > 0"),
        ("run --quiet --set mechanism.agent=async_examples:misspelt", "`async def agent(node)`"),
        ("compose --out x --set mechanism.agent=async_examples:misspelt", "`async def agent(node)`"),
        ("""run --quiet --set 'mechanism.always=["async_examples:chat"]'""", "plain functions"),
        (
            """run --quiet --set 'mechanism={name="protocol",agent="async_examples:chat"}'""",
            'set it to "async"',
        ),
    ],
)
def test_what_does_not_apply_is_refused_in_one_line(command, scenario, words, text):
    name, *options = shlex.split(words)
    printed = command(name, scenario, *options, code=2)
    assert text in printed
    assert printed.count("\n") == 1


def test_other_mechanisms_refuse_drift_and_explore(command):
    assert "only the clocks of simulated async" in command(
        "show", "star-9", code=2, settings=["faults.drift=0.1"]
    )
    assert "needs a scenario of async agents" in command("simulate", "star-9", "--explore", code=2)


def test_standing_networks_refuse_async_agents(command, scenario):
    shutil.copy(scenario.with_name("async_examples.py"), ".")
    Path("network.toml").write_text(f"decisions = {{ interval = 5 }}\n{SCENARIO}")
    printed = command("network", "init", "network.toml", "--out", "folder", code=2)
    assert "async agents make no repeated decision" in printed
    assert printed.count("\n") == 1


def test_the_broker_lets_no_message_travel_against_an_edge(scenario):
    ring = {"nodes": ["a", "b", "c"], "edges": [["a", "b"], ["b", "c"], ["c", "a"]], "directed": True}
    grant = create_agent_grant("r", load_scenario(scenario, {"topology": ring}).parts("r")["a"])
    direct = [topic for topic in (*grant.publish, *grant.subscribe) if "/to/" in topic]
    assert direct == [topics.to("r", "a", "b"), topics.to("r", "c", "a")]


@pytest.mark.extended("starts real processes")
@pytest.mark.mosquitto
@pytest.mark.processes
def test_a_compose_project_ends_without_the_agent_that_was_killed(scenario, tmp_path):
    if not shutil.which("mosquitto_sub"):
        pytest.skip("needs Mosquitto and its clients")
    loaded = load_scenario(scenario, ["mechanism.duration=3"])
    with Deployment(write_project(loaded, ComposeOptions(tmp_path / "project"))) as deployment:
        deployment.all_up()
        while not any((deployment.folder("agent-b") / "store").glob("*.lives-began")):
            assert deployment.processes["agent-b"].poll() is None, deployment.err("agent-b")
            time.sleep(0.05)
        deployment.processes["agent-b"].kill()
        assert deployment.processes["recorder"].wait(WAIT) == 1, deployment.err("recorder")
        assert "{'a': {'silent': ['b']}}" in deployment.err("recorder")
        assert "down at the end" in deployment.out("recorder")


def test_the_compose_demo_runs_the_example():
    assert (ROOT / "docker/swim/swim.py").read_text() == (ROOT / "docs/examples/agents/swim.py").read_text()
