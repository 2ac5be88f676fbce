"""Test that runs on Dask workers give the same result as local runs, even if a worker is lost."""

import asyncio
import json
import os
import shutil
import socket
import threading
from importlib.metadata import version
from pathlib import Path

import pytest

from tests.costs import read_costs
from tests.results.record import noting_agents
from tests.runner import node_protocols
from tests.runner.launch import held
from vicinal._cli.entry_point import main
from vicinal._deploy.dask import run as placing
from vicinal._deploy.dask import worker_tasks
from vicinal.runner import api
from vicinal.topologies import load_scenario

pytestmark = [pytest.mark.broker, pytest.mark.processes]

SCENARIO = ["star-9", "--set", "record.plot=false"]
SAME = ("allocation", "prices", "taxes", "rounds", "messages")


@pytest.fixture(scope="module")
def expected():
    """Run the scenario star-9 in one process, and return the result that runs on Dask workers must match."""
    return api.run("star-9", overrides="record.plot=false", virtual=True).as_dict()


@pytest.fixture(autouse=True)
def elsewhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def gate(tmp_path, monkeypatch):
    """Make the agents block at round 3, and return the file that holds this round number. A test releases
    the agents by writing a later round number to the file.
    """
    gate = tmp_path / "gate"
    gate.write_text("3")
    monkeypatch.setenv(held.GATE, str(gate))
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))
    monkeypatch.setattr(placing, "DEFAULT_PROTOCOL", "tests.runner.launch.held:held")
    return gate


@pytest.mark.extended("starts real processes")
def test_server_on_each_machine_gives_the_same_run(url, expected, capsys, tmp_path):
    assert main(["run", *SCENARIO, "--workers", url, "--listen", "workers", "--hosts", "2", "--json"]) == 0
    printed = capsys.readouterr()
    found = json.loads(printed.out)
    assert {key: found[key] for key in SAME} == {key: expected[key] for key in SAME}
    assert found["mode"] == "workers"
    assert "warning" not in printed.err
    assert json.loads((Path(found["run_dir"]) / "result.json").read_text())["kept_promise"]


@pytest.mark.extended("starts real processes")
def test_workers_see_the_graphs_nodes(url, tmp_path):
    shutil.copy(node_protocols.__file__, tmp_path / "nodes_on_workers.py")
    mechanism = {"agent": "nodes_on_workers:describe"}
    topology = {"edges": [[10, 2], [2, "x"], ["x", 10]], "directed": True}
    (tmp_path / "ring.json").write_text(json.dumps({"topology": topology, "mechanism": mechanism}))
    assert main(["run", "ring.json", "--workers", url, "--hosts", "2", "--set", "record.plot=false"]) == 0
    assert api.open_run("runs").values == {10: (10, ("x",), {}), 2: (2, (10,), {}), "x": ("x", (2,), {})}


def test_workers_on_one_machine_share_a_single_server(url, expected, capsys, monkeypatch):
    monkeypatch.setattr(placing, "worker_host_name", lambda worker: "127.0.0.1")
    assert main(["run", *SCENARIO, "--workers", url, "--listen", "workers", "--hosts", "1", "--json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert {key: found[key] for key in SAME} == {key: expected[key] for key in SAME}


@pytest.mark.extended("starts real processes")
async def test_agents_of_a_worker_that_is_lost_start_on_another(url, cluster, expected, gate):
    said, playing = [], set()

    def watch(agent, progress):
        playing.add(agent)
        if len(playing) == 9 and 3 in cluster.workers:
            cluster.scale(2)

    def warn(text):
        said.append(text)
        gate.write_text("inf")  # let the agents finish only after a worker has been lost

    loaded = load_scenario("star-9", ["record.plot=false", "recovery.restart=true"])
    result = await placing.run_on_workers(loaded, url, None, api.Options(watch=watch, warn=warn))
    assert "was lost; started again on tcp://127.0.0." in "".join(said)
    assert result.passed
    assert result.allocation == expected["allocation"]
    assert result.prices == expected["prices"]


@pytest.mark.extended("starts real processes")
async def test_cancelled_run_leaves_nothing_on_the_workers(url, gate):
    loaded, begun, said = load_scenario("star-9", ["record.plot=false"]), asyncio.Event(), []
    options = api.Options(hosts=1, watch=lambda agent, progress: begun.set(), warn=said.append)
    running = asyncio.create_task(placing.run_on_workers(loaded, url, None, options))
    await asyncio.wait_for(begun.wait(), 60)
    assert sum(worker_tasks._running_tasks.values()) == 1
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    # Check that no Dask task remains. Each task waits for its agent process to exit, so this also shows that
    # no agent process remains.
    assert sum(worker_tasks._running_tasks.values()) == 0
    assert not [text for text in said if "left something behind" in text or "by themselves" in text]


def test_agents_that_are_killed_end_the_run_unless_they_may_start_again(url, capsys, monkeypatch):
    monkeypatch.setattr(
        worker_tasks, "run_agent_process", lambda *message: worker_tasks.TaskExit(-9, "it was killed")
    )
    assert main(["run", *SCENARIO, "--workers", url, "--hosts", "1"]) == 1
    said = capsys.readouterr().err.splitlines()[-1]
    assert said.startswith(
        "vicinal: agent a00, a01, a02, a03 and 5 more: it was killed; set recovery.restart"
    )


# -- Test that each user error prints one line that says what to do --


def refused(capsys, *arguments):
    assert main(["run", *SCENARIO, *arguments]) == 2
    printed = capsys.readouterr()
    assert printed.out == ""
    (line,) = [line for line in printed.err.splitlines() if line.startswith("vicinal: ")]
    assert "Traceback" not in printed.err
    assert not os.path.exists("runs") or not os.listdir("runs")
    return line


def test_no_scheduler_at_the_address(capsys, monkeypatch):
    monkeypatch.setattr("vicinal._deploy.dask.scheduler.REPLY_TIMEOUT", 0.3)
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))  # reserve the port without listening on it
        line = refused(capsys, "--workers", f"dask://127.0.0.1:{free.getsockname()[1]}")
    assert "no Dask scheduler answers there" in line
    assert "`dask scheduler`" in line


def test_a_worker_with_another_build_is_named(url, capsys, monkeypatch):
    def build_id():
        return "ours" if threading.current_thread().name == here else "theirs"

    here = threading.current_thread().name  # the workers run in another thread
    monkeypatch.setattr("vicinal._deploy.dask.scheduler.build_id", build_id)
    line = refused(capsys, "--workers", url)
    assert f"has build theirs of vicinal {version('vicinal')}; expected build ours" in line


def test_a_worker_with_another_version_is_named(url, capsys, monkeypatch):
    monkeypatch.setattr("vicinal._deploy.dask.scheduler.version", lambda name: "9.9")
    assert f"has vicinal {version('vicinal')}; expected 9.9" in refused(capsys, "--workers", url)


@pytest.mark.extended(
    but=[
        "arguments1-expected dask://HOST:PORT",
        "arguments4-run in one process",
        "arguments5-expected 1 to 9",
    ]
)
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["--workers", "127.0.0.1:8786"], "expected dask://HOST:PORT"),
        (["--workers", "dask://127.0.0.1:many"], "expected dask://HOST:PORT"),
        (["--workers", "dask+tls://127.0.0.1:1"], "check your TLS configuration"),
        (["--listen", "10.0.0.1"], "requires --workers"),
        (["--workers", "dask://127.0.0.1", "--virtual"], "run in one process"),
        (["--workers", "dask://127.0.0.1", "--hosts", "10"], "expected 1 to 9"),
        (
            ["--workers", "dask://127.0.0.1", "--listen", "workers", "--broker", "mqtt://127.0.0.1"],
            "omit --listen or --broker",
        ),
    ],
)
def test_incompatible_options_are_refused(capsys, arguments, expected):
    assert expected in refused(capsys, *arguments)


@pytest.mark.extended("starts real processes")
def test_agents_on_workers_have_one_blas_thread_and_report_what_they_sent(url, monkeypatch, capsys):
    monkeypatch.setenv("OPENBLAS_NUM_THREADS", "2")
    Path("on_workers.py").write_text(
        "import os\n"
        "from vicinal.mechanisms import Say\n"
        "def agent(config):\n"
        "    yield Say(1.5)\n"
        "    if config.agent == 'a':\n"
        "        yield Say(to={'b': 2.5})\n"
        "    return int(os.environ['OPENBLAS_NUM_THREADS'])\n"
    )
    Path("pair.toml").write_text(
        'topology.edges = [["a", "b"]]\nrecord.plot = false\nmechanism = { agent = "on_workers:agent" }\n'
    )
    assert main(["run", "pair.toml", "--workers", url, "--hosts", "1", "--json"]) == 0
    printed = capsys.readouterr()
    result = json.loads(printed.out)
    assert result["values"] == {"a": 1, "b": 1}
    assert "agent a sent a message to b, which had returned" in " ".join(printed.err.split())
    assert read_costs(Path(result["run_dir"])).bytes.tolist() == [9, 9, 9]


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("name", ["protocol", "async"])
def test_the_trace_from_workers_is_what_the_agents_noted(url, tmp_path, name):
    shutil.copy(noting_agents.__file__, tmp_path / f"noting_{name}.py")
    mechanism = {
        "agent": f"noting_{name}:note_rounds",
        "rules": {"rounds": 6},
    }
    if name == "async":
        mechanism = noting_agents.ASYNC_MECHANISM | {"agent": f"noting_{name}:note_messages"}
    topology = {"edges": list(noting_agents.GRAPH.edges)}
    (tmp_path / "noting.json").write_text(json.dumps({"topology": topology, "mechanism": mechanism}))
    assert (
        main(
            ["run", "noting.json", "--workers", url, "--hosts", "2", "--trace", "--set", "record.plot=false"]
        )
        == 0
    )
    result = api.open_run("runs")
    if name == "async":
        noting_agents.check_messages(result, result.values, is_simulated=False)
    else:
        noting_agents.check_rounds(result)
