"""Tests of ``vicinal run --page``, which serves the page before, during and after the run."""

import json
import os
import signal
import subprocess
import sys
import urllib.request
from typing import TYPE_CHECKING

import pytest

from tests.show.page.conftest import WAIT, locate
from vicinal._cli.entry_point import main

if TYPE_CHECKING:
    from pathlib import Path


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_page_of_a_run_stays_until_ctrl_c_and_the_exit_code_is_that_of_the_run(tmp_path: Path) -> None:
    pytest.importorskip("uvicorn")
    command = [
        sys.executable,
        "-P",
        "-m",
        "vicinal",
        "run",
        "star-9",
        "--virtual",
        "--page",
    ]
    options = ["--port", "0", "--quiet", "--out", str(tmp_path / "run"), "--set", "stopping.max_rounds=20"]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    with subprocess.Popen(
        [*command, *options],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        env=environment,
        # Restore SIGINT, which is ignored when the tests run as a background job of a shell.
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.default_int_handler) and None,
    ) as process:
        assert process.stderr is not None
        try:
            url = process.stderr.readline().split()[1]
            said = [
                line
                for line in iter(process.stderr.readline, f"page: {url} is served until Ctrl-C\n")
                if line
            ]
            assert "the run failed its checks" in "".join(said)
            with urllib.request.urlopen(locate(url, "run"), timeout=WAIT) as answer:
                assert json.load(answer)["sketch"]["verdict"]["kept"] is False
            process.send_signal(signal.SIGINT)
            assert process.stderr.read() == ""
            assert process.wait(WAIT) == 1
        finally:
            process.kill()


@pytest.mark.extended("starts another program")
def test_what_cannot_be_shown_is_refused_before_the_run(
    recorded: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["run", "star-9", "ring-12", "--page"]) == 2
    assert "expected one scenario" in capsys.readouterr().err
    assert main(["run", "star-9", "--page", "--out", str(recorded)]) == 2
    assert "exists already" in capsys.readouterr().err
