"""Test that a tab belongs to one run, and offers the next run of its script."""

import contextlib
import os
import signal
import subprocess
import sys

import pytest

from tests.show.page.conftest import WAIT
from tests.show.page.test_server import TOKEN, ask, serving
from tests.show.page.test_token import OF_A_RUN
from vicinal._show.page.gallery import RunGallery

SCRIPT = """
import pathlib, sys, time, vicinal
from vicinal._show import python_page

def echo(config):
    while not pathlib.Path("go").exists():
        time.sleep(0.05)
    yield vicinal.Say(0, record={"x": 1})

def fail(config):
    yield vicinal.Say(0)
    raise ValueError("no more")

python_page.DEFAULT_PAGE_PORT = 0
vicinal.run([(0, 1), (1, 2)], echo, private={0: 3, 1: 1, 2: 8}, lockstep=True, page=True)
PAUSE
try:
    vicinal.run([(0, 1), (1, 2)], fail, private={0: 30, 1: 100, 2: 80}, lockstep=True, page=True)
except vicinal.RunFailed:
    sys.stdin.readline()
"""


@contextlib.contextmanager
def start_script(folder, text):
    """Yield a script's process, which leads its own group, and the address of its page."""
    (folder / "script.py").write_text(text)
    with subprocess.Popen(
        [sys.executable, "script.py"],
        cwd=folder,
        stdin=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as script:
        try:
            yield script, next(line.split()[1] for line in script.stderr if line.startswith("page: http"))
        finally:
            script.kill()


async def test_a_request_for_another_run_is_refused(recorded):
    for shown, prefix in ((recorded, ""), (RunGallery(recorded.parent), f"/runs/{recorded.name}")):
        async with serving(shown) as (_, port):
            for path in OF_A_RUN:
                status, _, body = await ask(port, f"{prefix}/{path}", token=f"{TOKEN}&run=earlier")
                assert (status, b"no longer served" in body) == (410, True), path


@pytest.mark.browser
@pytest.mark.processes
@pytest.mark.extended("drives a browser")
@pytest.mark.parametrize("opens_late", [False, True])
def test_a_tab_keeps_its_run_and_its_inputs_and_offers_the_next_one(opens_late, tmp_path, eyes):
    page = eyes.page
    pause = "print('ended', file=sys.stderr); sys.stdin.readline()" if opens_late else ""
    with start_script(tmp_path, SCRIPT.replace("PAUSE", pause)) as (script, url):
        if opens_late:
            (tmp_path / "go").touch()
            assert "ended\n" in script.stderr
            eyes.open(url)
            print(file=script.stdin, flush=True)
        else:
            with page.expect_response("**/events?*"):
                eyes.open(url)
            (tmp_path / "go").touch()
        page.wait_for_selector("#next-run:has-text('fail')")
        assert (page.inner_text("#title"), page.inner_text("#badge")) == ("echo", "finished, not checked")
        page.click("#private")
        page.wait_for_selector("#private-problem:has-text('no longer served')")
        assert "100" not in page.inner_text(".table table")
        page.click("#next-run")
        page.wait_for_selector("#badge.failed")
        page.click("#private")
        page.wait_for_selector(".table td:text-is('100')")


@pytest.mark.processes
@pytest.mark.extended("starts a script and its server")
@pytest.mark.skipif(sys.platform == "win32", reason="sends SIGINT")
def test_ctrl_c_does_not_reach_a_server_that_is_starting(tmp_path):
    handle_ctrl_c = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)"
    with start_script(tmp_path, handle_ctrl_c + SCRIPT) as (script, _):
        # The terminal sends it to the whole group. Do so while the server imports its modules.
        subprocess.run([sys.executable, "-c", "import asyncio"], check=True)
        os.killpg(script.pid, signal.SIGINT)
        (tmp_path / "go").touch()
        _, errors = script.communicate(timeout=WAIT)
    assert errors.count("Traceback") == 1  # the script's own
    assert "page_process" not in errors
