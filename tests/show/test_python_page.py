"""Test ``vicinal.run(..., page=True)`` in a script, a terminal and a notebook."""

import html
import json
import os
import re
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, build_opener

import pytest

import vicinal
from tests.show.page.conftest import locate
from vicinal._show import python_page
from vicinal.errors import RunFailed, UserError

pytest.importorskip("uvicorn")

SCRIPT = """
import vicinal
from vicinal._show import python_page

python_page.DEFAULT_PAGE_PORT = 0

def greet(config):
    yield vicinal.Say("hello")

def main():
    vicinal.run([(0, 1)], greet, lockstep=True, page=True, out=False)
"""
INTERRUPTED = f"""{SCRIPT}
import itertools, os, signal

def endless(config):
    for k in itertools.count():
        if (config.agent, k) == (0, 2):
            os.kill(os.getpid(), signal.SIGINT)
        yield vicinal.Say(k)

signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job inherits SIG_IGN
vicinal.run([(0, 1)], endless, lockstep=True, page=True, out="kept")
"""


def greet(config):
    yield vicinal.Say("hello <b>")
    return config.agent


def crash(config):
    yield vicinal.Say("hello")
    raise ValueError("broken on purpose")


def run_pair(agent=greet, **arguments):
    return vicinal.run([(0, 1)], agent, lockstep=True, page=True, **arguments)


def fetch_run_id(url):
    with build_opener(ProxyHandler({})).open(locate(url, "run"), timeout=60) as response:
        return json.load(response)["run"]


def is_served(url):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", urlsplit(url).port)) == 0


def find_url(text):
    return re.search(r"http://127\.0\.0\.1:\d+/\?token=\w+", text)[0]


@pytest.fixture(autouse=True)
def _use_own_folder_and_port(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(python_page, "DEFAULT_PAGE_PORT", 0)
    yield
    python_page._SERVER.stop(python_page._SERVER._process)


@pytest.fixture
def cell(monkeypatch):
    """Imitate a notebook. Return the list of what is displayed."""
    outputs = []

    def display(data, **options):
        outputs.append(data)
        return SimpleNamespace(update=display)

    history = SimpleNamespace(input_hist_parsed=[])
    shell = SimpleNamespace(kernel=object(), user_ns={}, history_manager=history)
    monkeypatch.setitem(sys.modules, "IPython", SimpleNamespace(get_ipython=lambda: shell))
    monkeypatch.setitem(sys.modules, "IPython.display", SimpleNamespace(display=display))
    return outputs


def test_only_the_latest_run_is_served_and_a_busy_port_is_avoided(monkeypatch, capsys):
    with socket.create_server(("127.0.0.1", 0)) as busy:
        monkeypatch.setattr(python_page, "DEFAULT_PAGE_PORT", busy.getsockname()[1])
        first = run_pair()
        first_server = python_page._SERVER._process._process
        capsys.readouterr()
        second = run_pair()
        assert fetch_run_id(find_url(capsys.readouterr().err)) == second.run
    assert first_server.poll() is not None
    assert "hello" in Path(first.run_dir, "page.html").read_text("utf-8")


@pytest.mark.parametrize(
    ("arguments", "trace"),
    [
        ({}, True),
        ({"trace": False}, False),
        ({"trace": 50}, 50),
        ({"overrides": {"record.trace": False}}, False),
        ({"overrides": ["record.trace=50"]}, 50),
    ],
)
def test_the_page_implies_a_trace_unless_the_call_says_otherwise(arguments, trace):
    stored = json.loads(Path(run_pair(**arguments).run_dir, "resolved.json").read_text())
    assert stored["record"].get("trace", False) == trace


def test_an_implied_trace_that_is_impossible_names_its_cause():
    with pytest.raises(vicinal.ScenarioError, match="page=True turns the trace on"):
        run_pair(overrides={"record.agents": 1})


def test_a_file_name_is_refused_with_the_call_that_takes_one():
    with pytest.raises(UserError, match="save_page"):
        vicinal.run([(0, 1)], greet, page="run.html")


def test_a_failed_run_has_a_page_with_its_error(capsys):
    with pytest.raises(RunFailed):
        run_pair(crash, out="failed")
    assert "broken on purpose" in Path("failed/page.html").read_text("utf-8")
    assert f"page: saved as {Path('failed/page.html')}" in capsys.readouterr().err


def test_a_notebook_gets_a_link_and_then_the_saved_page(cell):
    result = run_pair(progress=False)
    link, frame = (output["text/html"] for output in cell)
    assert not is_served(find_url(link))
    embedded = re.fullmatch(r'<iframe [^<>]* srcdoc="([^"<>]*)"></iframe><p>.*trusted.*</p>', frame)[1]
    saved = Path(result.run_dir, "page.html").read_text("utf-8")
    assert html.unescape(embedded) == saved.replace("<body>", '<body class="framed">', 1) != saved


@pytest.mark.processes
@pytest.mark.extended("starts a script")
@pytest.mark.skipif(sys.platform == "win32", reason="the agent sends SIGINT")
def test_ctrl_c_prints_a_few_lines_that_name_the_run_and_saves_its_page(tmp_path):
    (tmp_path / "slow.py").write_text(INTERRUPTED)
    done = subprocess.run(
        [sys.executable, "slow.py"], cwd=tmp_path, capture_output=True, text=True, timeout=120
    )
    assert done.stderr.endswith("KeyboardInterrupt\nthe interrupted run is stored in kept\n")
    assert "asyncio" not in done.stderr
    assert len(done.stderr.splitlines()) <= 8
    assert "interrupted by Ctrl-C" in (tmp_path / "kept/page.html").read_text("utf-8")


def test_a_notebook_names_the_file_of_a_page_that_is_too_large(cell, monkeypatch):
    monkeypatch.setattr(python_page, "_MAX_EMBEDDED_BYTES", 1000)
    run_pair(progress=False, out="large")
    assert cell[-1] == {
        "text/plain": f"page: too large for a notebook; open {Path.cwd() / 'large/page.html'}"
    }


@pytest.mark.processes
@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
@pytest.mark.extended(but=["terminal"])
@pytest.mark.parametrize(
    ("last_lines", "variables", "waits"),
    [
        pytest.param("main()", {}, True, id="terminal"),
        pytest.param("import unittest; main()", {}, True, id="only an import"),
        pytest.param("main()", {"CI": "true"}, False, id="CI"),
        pytest.param("import os; os.dup2(os.pipe()[0], 0); main()", {}, False, id="pipe"),
        pytest.param("import sys; sys.ps1 = '>>> '; main()", {}, False, id="prompt"),
        pytest.param("import unittest; unittest.FunctionTestCase(main).debug()", {}, False, id="unittest"),
        pytest.param("main(); raise KeyboardInterrupt", {}, False, id="interrupted"),
    ],
)
def test_a_script_waits_at_its_end_only_for_a_person(tmp_path, last_lines, variables, waits):
    # The script makes the pseudo-terminal its controlling one, as a shell would.
    attach = "import fcntl, termios; fcntl.ioctl(0, termios.TIOCSCTTY, 0)"
    Path("script.py").write_text(attach + SCRIPT + last_lines)
    inherited = {name: x for name, x in os.environ.items() if name not in ("CI", "PYTEST_CURRENT_TEST")}
    keyboard, terminal = os.openpty()
    script = subprocess.Popen(
        [sys.executable, "script.py"],
        **dict.fromkeys(("stdin", "stdout", "stderr"), terminal),
        env={**inherited, **variables, "TMPDIR": str(tmp_path)},
        start_new_session=True,
    )
    os.close(terminal)
    try:
        screen = read_until(keyboard, "until Ctrl-C")
        assert "page: in a temporary folder" in screen
        assert ("until Ctrl-C" in screen) == waits
        if waits:
            assert fetch_run_id(find_url(screen))
            os.write(keyboard, b"\x03")
            assert "Traceback" not in read_until(keyboard, "Traceback")
            assert script.wait() == 0
    finally:
        script.kill()
        script.wait()
        os.close(keyboard)
    assert not is_served(find_url(screen))
    assert os.listdir(tmp_path) == ["script.py"]


def read_until(descriptor, text):
    """Return a terminal's output up to this text, or until no process has it open."""
    screen = b""
    while text.encode() not in screen:
        try:
            data = os.read(descriptor, 4096)
        except OSError:  # Linux reports the end in this way
            break
        if not data:
            break
        screen += data
    return screen.decode()
