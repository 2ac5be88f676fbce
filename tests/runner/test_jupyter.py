"""Test vicinal's blocking Python functions in a real Jupyter kernel, and the opening of stored runs."""

import signal
import subprocess
import sys
import uuid

import psutil
import pytest

import vicinal

SETUP = """
import vicinal
pair = dict(utilities={i: {"theta": -0.5, "sigma": 5.0 + i} for i in (0, 1)}, capacities=[3.0], plot=False)
"""
UTILITY = """
import dataclasses
@dataclasses.dataclass
class Near:
    target: float
    curvature = (1.0, 1.0)
    def value(self, x): return float(-((x - self.target) ** 2).sum() / 2)
    def gradient(self, x): return self.target - x
own = pair | {"utilities": {0: Near(5.0), 1: Near(7.0)}}
"""


@pytest.fixture
def kernel(tmp_path, monkeypatch):
    monkeypatch.setenv("JUPYTER_PLATFORM_DIRS", "1")
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    from jupyter_client import BlockingKernelClient, write_connection_file

    file, _ = write_connection_file(
        str(tmp_path / "kernel.json"), ip="127.0.0.1", key=uuid.uuid4().hex.encode()
    )
    client = BlockingKernelClient(connection_file=file)
    client.load_connection_file()
    with subprocess.Popen([sys.executable, "-m", "ipykernel", "-f", file], cwd=tmp_path) as process:
        try:
            client.start_channels(hb=False)
            client.wait_for_ready(120)
            yield process, client
        finally:
            client.stop_channels()
            process.kill()


@pytest.mark.processes
def test_the_code_of_cells_runs_in_processes_and_an_error_names_its_cell(kernel):
    _, client = kernel

    def execute(code):
        return client.execute_interactive(code, output_hook=lambda message: None, timeout=120)["content"]

    execute(SETUP + UTILITY + "quick = {'record.every': 0}")
    reply = execute("assert round(vicinal.run([(0, 1)], overrides=quick, **own).allocation[1][0], 3) == 2.5")
    assert reply["status"] == "ok", reply
    execute("async def agent(node):\n    1 / 0")
    reply = execute("vicinal.run([(0, 1)], agent)")
    assert "division by zero (cell In[3], line 2)" in reply["evalue"]
    assert 'File "cell In[3]", line 2, in agent\n    1 / 0' in "\n".join(reply["traceback"])


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_cell_runs_processes_shows_progress_and_can_be_interrupted(kernel, tmp_path):
    process, client = kernel
    shown = []

    def collect(message):
        shown.append(message["content"].get("data", {}).get("text/plain", ""))

    def execute(code, hook=collect):
        shown.clear()
        return client.execute_interactive(code, output_hook=hook, timeout=120)["content"]

    reply = execute(SETUP + "round(vicinal.run([(0, 1)], **pair).allocation[1][0], 3)")
    assert reply["status"] == "ok", reply
    assert "2.0" in shown
    assert any("round: " in text for text in shown)

    reply = execute(UTILITY + "round(vicinal.run([(0, 1)], lockstep=True, **own).allocation[1][0], 3)")
    assert "2.5" in shown, reply.get("evalue")
    assert "dataclass" in execute("vicinal.run([(0, 1)], utilities={0: Near, 1: Near})")["evalue"]
    execute("vicinal.sweep('star-9', lockstep=True, library='pyarrow')")
    assert any(text.startswith("1 of 1 runs") for text in shown)

    def interrupt(message):
        if not shown and message["msg_type"] == "update_display_data":
            collect(message)
            process.send_signal(signal.SIGINT)

    slow = "vicinal.run([(0, 1)], overrides={'faults.delay': [2.0, 3.0]}, out='slow', **pair)"
    reply = execute(slow, interrupt)
    assert reply["ename"] == "KeyboardInterrupt", reply
    assert psutil.Process(process.pid).children(recursive=True) == []
    verdict = vicinal.open_run(tmp_path / "slow").verdict
    assert verdict.startswith("unfinished")
    assert "interrupted" in verdict


ENDLESS = """
import vicinal
from vicinal.mechanisms import Say
def line_search():
    print("stuck", flush=True)
    while True:
        pass
def descend(config):
    yield Say(1.0)
    if config.agent == "b" and config.rules["stuck"]:
        line_search()
    return 7
def run(stuck):
    return vicinal.run([("a", "b")], descend, rules={"stuck": stuck}, lockstep=True)
"""


@pytest.mark.extended("waits for the notice that follows the first interrupt")
@pytest.mark.processes
def test_a_second_interrupt_ends_an_endless_step_and_the_kernel_goes_on(kernel):
    process, client = kernel
    cues = ["stuck", "waiting for agent b"]

    def interrupt_on_cue(message):
        if cues and cues[0] in message["content"].get("text", ""):
            del cues[0]
            process.send_signal(signal.SIGINT)

    def execute(code):
        reply = client.execute_interactive(
            code, output_hook=interrupt_on_cue, stop_on_error=False, timeout=120
        )
        return reply["content"]

    execute(ENDLESS)
    reply = execute("run(True)")
    assert (reply["ename"], cues) == ("KeyboardInterrupt", [])
    assert "interrupted agent b in line_search (cell In[1], line " in reply["traceback"][-1]
    assert execute("assert run(False).values['b'] == 7")["status"] == "ok"


async def test_errors_reach_a_caller_inside_an_event_loop():
    with pytest.raises(vicinal.UserError, match="hosts = 99"):
        vicinal.run("star-9", hosts=99)


def test_a_moved_run_opens_with_the_same_result(tmp_path, capsys):
    result = vicinal.run("star-9", virtual=True, plot=False, progress=True, out=tmp_path / "first")
    assert "9 agents" in capsys.readouterr().err
    moved = (tmp_path / "first").rename(tmp_path / "moved")
    for path in (moved, str(tmp_path)):
        opened = vicinal.open_run(path)
        assert (opened.run_dir, opened.passed) == (str(moved), True)
        assert opened.to_frame().equals(result.to_frame())
