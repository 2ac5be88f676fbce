"""Test the input validation, imports and shutdown of an agent process started from a configuration file."""

import asyncio
import importlib.metadata
import json
import re
import signal
import subprocess
import sys
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.deploy.deployment import WAIT
from vicinal.broker import access, topics
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import Address
from vicinal.node._process import report_format, standalone
from vicinal.runner._launch.hosts.start_message import build_start_message
from vicinal.topologies import load_scenario

ROOT = Path(__file__).parents[2]
NODE = (sys.executable, "-P", "-m", "vicinal.node", "--part")
STAR = load_scenario("star-9", ["topology.agents=3"])
RUN = "r1"


def start_of(place, agents, grants, **changed):
    configs = STAR.parts(RUN)
    users = {i: grants[i] for i in agents}
    message = build_start_message(
        [configs[agent] for agent in agents],
        place,
        client="builtin",
        protocol="vicinal.interface.registry:protocol_of",
        access={i: {"user": g.user, "password": g.password, "client_id": g.user} for i, g in users.items()},
        shared=None,
        stores={},
        sync=False,
        import_path=[],
        patient=False,
    )
    return {**message, **changed}


@pytest.fixture
def grants():
    seats = STAR.parts(RUN).values()
    made = {
        seat.agent: access.agent_grant(RUN, seat.agent, seat.in_neighbours, seat.out_neighbours)
        for seat in seats
    }
    return {agent: access.allow_reporting(grant, RUN, [agent]) for agent, grant in made.items()}


# -- Invalid configurations --


@pytest.fixture
def refused(tmp_path, capsys):
    """Return a function that starts an agent from an invalid file and returns the error line."""

    def call(text=None, *options):
        file = tmp_path / "part.json"
        if text is not None:
            file.write_text(text if isinstance(text, str) else json.dumps(text))
        assert standalone.main(["--part", str(file), *options]) == 2
        printed = capsys.readouterr()
        assert printed.out == ""
        assert printed.err.startswith("vicinal agent: ")
        assert printed.err.count("\n") == 1
        return printed.err

    return call


def test_missing_config_file_is_reported(refused, tmp_path):
    assert f"part file {tmp_path / 'part.json'}: No such file or directory" in refused()


@pytest.mark.parametrize(
    ("text", "said"), [("{", "not JSON"), ("[]", "not an object"), ("{}", "missing keys")]
)
def test_file_of_another_kind_is_refused(refused, text, said):
    assert said in refused(text)


def test_incomplete_agent_configuration_is_refused(refused, grants):
    start = start_of(Address("127.0.0.1", 1).place(), STAR.agents[:1], grants)
    del start["agents"][0]["part"]["utility"]
    assert "missing keys ['utility']" in refused(start)


def test_a_protocol_that_does_not_exist(refused, grants):
    place = Address("127.0.0.1", 1).place()
    assert "no_such" in refused(start_of(place, STAR.agents[:1], grants, protocol="no_such:protocol"))


def test_signal_handlers_of_the_caller_are_restored(refused, grants):
    before = signal.getsignal(signal.SIGTERM), signal.getsignal(signal.SIGINT)
    refused(start_of(Address("127.0.0.1", 1).place(), STAR.agents[:1], grants, protocol="no_such:protocol"))
    assert (signal.getsignal(signal.SIGTERM), signal.getsignal(signal.SIGINT)) == before


def test_missing_ca_file_is_reported(refused, grants):
    place = Address("127.0.0.1", 1, tls=True, ca="/nowhere/ca.pem").place()
    assert "ca = /nowhere/ca.pem: No such file" in refused(start_of(place, STAR.agents[:1], grants))


@pytest.mark.parametrize("option", ["--alive", "--lives"])
def test_files_that_cannot_be_written(refused, grants, option):
    start = start_of(Address("127.0.0.1", 1).place(), STAR.agents[:1], grants)
    assert "/nowhere/file" in refused(start, option, "/nowhere/file")


@pytest.mark.extended("starts another program")
@pytest.mark.broker
async def test_a_password_that_is_wrong(tmp_path, grants):
    async with EmbeddedBroker(list(grants.values())) as broker:
        agent = STAR.agents[0]
        wrong = {**grants, agent: replace(grants[agent], password="wrong")}
        process = await started(tmp_path, "one", start_of(broker.address.place(), [agent], wrong))
        out, err = await asyncio.wait_for(process.communicate(), WAIT)
    assert process.returncode == 2
    assert out == b""
    assert b"vicinal agent: mqtt://" in err
    assert err.count(b"\n") == 1


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
async def test_agents_exit_with_the_process_that_configured_them(grants):
    start = start_of(Address("127.0.0.1", 1).place(), STAR.agents[:1], grants)
    process = await asyncio.create_subprocess_exec(*NODE, "-", "--stay", stdin=asyncio.subprocess.PIPE)
    process.stdin.write(json.dumps({**start, "patient": True}).encode() + b"\n")
    await process.stdin.drain()
    process.stdin.close()
    assert await asyncio.wait_for(process.wait(), WAIT) == 1


# -- Contents of the agent image --


@pytest.mark.extended("starts another program")
def test_the_agent_s_requirements_are_what_it_imports_and_the_project_s_own():
    """Test that `docker/requirements-agent.txt` lists exactly the packages that a running agent imports.

    Some are imported on demand, for assignment problems and for taxes computed by a linear program.
    """
    listed = {
        Requirement(line).name
        for line in (ROOT / "docker" / "requirements-agent.txt").read_text().splitlines()
        if not line.startswith("#")
    }
    script = """
import importlib, pkgutil, sys
sys.modules["pytest"] = None  # the image lacks it, and numpy.testing imports it only if it can
before = set(sys.modules)
import vicinal.node._process.standalone, vicinal.node.__main__
import vicinal.broker.builtin_client, vicinal.broker.aiomqtt_client
for name in ("node.protocol", "node.consensus", "node.utilities", "mechanisms", "mechanisms.game",
"interface.learning"):
    package = importlib.import_module(f"vicinal.{name}")
    for module in pkgutil.iter_modules(package.__path__, f"{package.__name__}."):
        importlib.import_module(module.name)
import json
from vicinal.interface.registry import protocol_of
from vicinal.node.protocol import lockstep
from vicinal.node.protocol.agent_config import AgentConfig
for told in json.load(sys.stdin):
    configs = {i: AgentConfig.from_dict(one) for i, one in told.items()}
    protocols = {i: protocol_of(config) for i, config in configs.items()}
    lockstep.run(protocols, {i: config.in_neighbours for i, config in configs.items()})
print(*{name.partition('.')[0] for name in set(sys.modules) - before} - set(sys.stdlib_module_names))
"""
    played = [load_scenario("apex-allocation-20", ["mechanism.rounds=2"]), load_scenario("fair-unique-6")]
    played.append(load_scenario("convex-street-3", ['mechanism.prices="admm"']))
    told = json.dumps([{i: config.as_dict() for i, config in one.parts("x").items()} for one in played])
    done = subprocess.run(
        [sys.executable, "-P", "-c", script], input=told, capture_output=True, text=True, check=True
    )
    packages = importlib.metadata.packages_distributions()
    imported = {name for name in done.stdout.split() if name in packages} - {"vicinal"}
    # Leave some packages out of the comparison: paho is installed with aiomqtt, uvloop is imported only when
    # the event loop starts, and charset_normalizer is optional. Only the command `vicinal agent` needs
    # networkx, pydantic and rich.
    unused = {"uvloop", "networkx", "pydantic", "rich"}
    assert imported - {"paho", "typing_extensions", "charset_normalizer"} == listed - unused
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    known = [*project["dependencies"], *extras["fast"], *extras["taxes"], *extras["convex"]]
    assert listed <= {Requirement(text).name for text in known}


def test_image_pins_satisfy_the_project_and_cover_all_dependencies():
    lines = (ROOT / "docker" / "constraints.txt").read_text().splitlines()
    pinned = {canonicalize_name(r.name): r for line in lines if line[:1] != "#" for r in [Requirement(line)]}
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    chosen = [
        text for name in ("plot", "compose", "page", "taxes", "convex", "fast") for text in extras[name]
    ]
    waiting = [Requirement(text) for text in (*project["dependencies"], *chosen)]
    seen = set()
    while waiting:
        wanted = waiting.pop()
        if wanted.marker is not None and not wanted.marker.evaluate({"extra": ""}):
            continue
        (exact,) = pinned[canonicalize_name(wanted.name)].specifier
        assert exact.operator == "=="
        assert wanted.specifier.contains(exact.version), wanted
        if wanted.name not in seen:
            seen.add(wanted.name)
            waiting += map(Requirement, importlib.metadata.requires(wanted.name) or ())
    assert set(pinned) == set(map(canonicalize_name, seen))


def test_the_images_are_pinned_and_do_not_run_as_root():
    text = (ROOT / "docker" / "Dockerfile").read_text()
    assert f"ARG VICINAL_PYTHON_IMAGE=python:{(ROOT / '.python-version').read_text().strip()}." in text
    bases = [line.split()[1] for line in text.splitlines() if line.startswith("FROM ")]
    assert set(bases) == {"${PYTHON}", "base", "agent-environment"}
    assert "@sha256:" in text.partition("ARG VICINAL_PYTHON_IMAGE=")[2].splitlines()[0]
    assert "USER 10001:10001" in text.partition("FROM ${PYTHON} AS base")[2].partition("FROM ")[0]


def into_the_build(path):
    """Return whether a file is in Docker's build context.

    The last .dockerignore pattern that matches the file or one of its parents decides.
    """
    taken = True
    for line in (ROOT / ".dockerignore").read_text().splitlines():
        pattern = line.removeprefix("!").strip("/")
        if not pattern or pattern.startswith("#"):
            continue
        # `*` matches within one path component, and `**/` matches any number of directories.
        words = re.escape(pattern).replace(r"\*\*/", "(?:.*/)?").replace(r"\*", "[^/]*")
        if re.fullmatch(f"{words}(?:/.*)?", path):
            taken = line.startswith("!")
    return taken


def test_what_the_dockerfile_copies_gets_into_the_build():
    copied = []
    for line in (ROOT / "docker" / "Dockerfile").read_text().splitlines():
        if line.startswith("COPY ") and "--from" not in line:
            copied += line.split()[1:-1]
    assert len(copied) > 8
    for name in copied:
        assert (ROOT / name).exists()
        assert into_the_build(name), name


@pytest.mark.parametrize("name", ["secrets/agent-a00.json", ".env", "runs/one/result.json", "compose.yaml"])
def test_no_secret_gets_into_the_build(name):
    assert not into_the_build(f"docker/tree-7/{name}")
    assert not into_the_build(f"tree/{name}")


@pytest.mark.parametrize("name", [".git/config", ".venv/pyvenv.cfg", "node/__pycache__/x.pyc", "runs/one"])
def test_nothing_else_gets_into_the_build(name):
    assert not into_the_build(name)


# -- Tests of three agents that are started directly, without `vicinal run` --


async def started(folder, name, start, *options):
    file = folder / f"{name}.json"
    file.write_text(json.dumps(start))
    return await asyncio.create_subprocess_exec(
        *NODE, str(file), *options, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
    )


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_agents_leave_by_themselves_and_leave_their_results_behind(tmp_path, grants):
    judge = access.judge_grant(RUN)
    results, complete = {}, asyncio.Event()

    def receive(topic, payload):
        agent = topics.Topic.parse(topic).src
        what, content = report_format.decode_report(payload, agent)
        assert what == "result"  # the broker retains results but not progress reports
        results[agent] = content
        if len(results) == 3:
            complete.set()

    async with EmbeddedBroker([*grants.values(), judge]) as broker:
        place = broker.address.place()
        # The same program runs two agents in one process and one agent in another.
        shares = [STAR.agents[:2], STAR.agents[2:]]
        alive = tmp_path / "alive"
        processes = [
            await started(tmp_path, str(k), start_of(place, share, grants), "--alive", str(alive))
            for k, share in enumerate(shares)
        ]
        try:
            ended = [await asyncio.wait_for(process.communicate(), WAIT) for process in processes]
        finally:
            for process in processes:
                if process.returncode is None:
                    process.kill()
                    await process.wait()
        # A client that connects after the run still receives the retained results.
        address = replace(broker.address, user=judge.user, password=judge.password)
        transport = make_transport("builtin", address, "judge", receive)
        await transport.open()
        await transport.subscribe([topics.all_reports(RUN)])
        await asyncio.wait_for(complete.wait(), WAIT)
        await transport.close()
    printed = {}
    for share, process, (out, err) in zip(shares, processes, ended, strict=True):
        assert process.returncode == 0, err
        assert err == b""
        lines = [json.loads(line) for line in out.splitlines()]
        assert {line["agent"] for line in lines} == set(share)
        printed.update({line["agent"]: line for line in lines})
    assert alive.exists()
    for agent in STAR.agents:
        assert results[agent]["result"]["allocation"] == tuple(printed[agent]["result"]["allocation"])
        assert results[agent]["rounds"] == printed[agent]["rounds"]
    assert len({found["rounds"] for found in results.values()}) == 1


def test_starts_are_counted_through_a_symbolic_link(tmp_path):
    (tmp_path / "lasting").write_text("4")
    (tmp_path / "lives").symlink_to(tmp_path / "lasting")
    assert standalone.increment_start_count(tmp_path / "lives") == 4
    assert (tmp_path / "lives").is_symlink()
    assert (tmp_path / "lasting").read_text() == "5"
