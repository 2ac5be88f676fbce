"""Test in Chromium that a page without news from its server says so, and nothing about the present."""

import shutil
import signal
import subprocess
import sys
import time
from datetime import datetime

import pytest

from tests.show.page.conftest import WAIT
from tests.show.page.test_endings import assert_states
from tests.show.page.test_ledger import decide
from tests.standing.service.conftest import Garage
from tests.standing.service.test_ledger import CONFIG, DAY
from vicinal._base.system.folder_lock import lock_folder
from vicinal._results.record.run_files.directory import mark_run_live
from vicinal._standing.member.ledger import Ledger

pytestmark = [
    pytest.mark.browser,
    pytest.mark.processes,
    pytest.mark.extended("drives a browser"),
    pytest.mark.skipif(sys.platform == "win32", reason="sends signals"),
]

# JavaScript that tells whether the message is on top at all its corners.
IS_UNCOVERED = """(message) => {
    const { left, right, top, bottom } = message.getBoundingClientRect();
    const corners = [left + 9, right - 9].flatMap((x) => [top + 3, bottom - 3].map((y) => [x, y]));
    return corners.every((corner) => document.elementFromPoint(...corner) === message);
}"""


def assert_silence(page, earliest, latest):
    """Check that the page says since when it has heard nothing, which is between these Unix times."""
    text = page.wait_for_selector("#problem:has-text('does not answer')").inner_text()
    since = text.partition("heard nothing since ")[2].partition(", and")[0]
    assert int(earliest) <= datetime.fromisoformat(since).timestamp() <= latest
    assert page.eval_on_selector("#problem", IS_UNCOVERED)


def stop_server(served):
    served.processes[-1].terminate()
    served.processes[-1].wait(WAIT)
    return time.time()


def copy_as_live(recorded, run_dir):
    mark_run_live(shutil.copytree(recorded, run_dir, ignore=shutil.ignore_patterns("result.json")))


def test_a_ledger_without_its_server_reports_no_outage(tmp_path, served, eyes):
    page, began, today = eyes.page, time.time(), int(time.time() // DAY)
    with lock_folder(tmp_path / "a", ""), Ledger.open(tmp_path / "a/ledger.sqlite", CONFIG, "a") as ledger:
        for number in range(today - 30, today + 2):
            ledger.write(decide(number, payment=float(number)), {"revision": 1})
        eyes.open(served(tmp_path / "a"))
        assert page.inner_text("#badge") == "live"
        assert page.inner_text("#now h2").startswith("Now: limit 7 kW")
        stopped = stop_server(served)
        page.locator("#decisions tbody tr").first.scroll_into_view_if_needed()
        assert_silence(page, began, stopped)
    page.clock.set_fixed_time(time.time() + 3 * DAY)  # the last decision that the page knows has run out
    page.click("#changes")
    assert page.inner_text("#badge") == "no connection"
    assert page.inner_text("#now h2") == "The present state is not known"
    assert "fallback" not in page.inner_text("#now")


def test_an_agent_is_not_live_once_it_has_been_stopped(tmp_path, served, eyes):
    garage = Garage(tmp_path / "garage", None, interval=3600)
    options = [f"--{key}={value}" for key, value in garage.arguments("a").items()]
    command = [sys.executable, "-m", "vicinal", "agent", garage.file, *options]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as agent:
        try:
            next(line for line in agent.stderr if "started in" in line)
            eyes.open(served(garage.root / "a"))
            assert eyes.page.inner_text("#badge") == "live"
            agent.terminate()
            agent.communicate(timeout=WAIT)
        finally:
            agent.kill()
    eyes.page.wait_for_selector("#badge:text-is('not running')")


def test_a_list_without_its_server_calls_no_run_live(recorded, tmp_path, served, eyes):
    page, began = eyes.page, time.time()
    copy_as_live(recorded, tmp_path / "runs/going")
    shutil.copytree(recorded, tmp_path / "runs/over")
    page.set_viewport_size({"width": 600, "height": 280})  # the table lies under the message
    eyes.open(served(tmp_path / "runs", "--list"))
    outcomes = page.locator("#runs tbody td:nth-child(2)")
    assert sorted(outcomes.all_inner_texts()) == ["● live", "✓ passed"]
    stopped = stop_server(served)
    assert_silence(page, began, stopped)
    assert sorted(outcomes.all_inner_texts()) == ["? not known", "✓ passed"]
    page.locator("#runs input").first.dispatch_event("change")
    assert_silence(page, began, stopped)


def test_a_suspended_server_is_noticed_and_so_is_its_return(recorded, tmp_path, served, eyes):
    page, began = eyes.page, time.time()
    copy_as_live(recorded, tmp_path / "runs/going")
    address = served(tmp_path / "runs", "--list")
    listing = page.context.new_page()
    listing.goto(address)
    listing.wait_for_selector("#runs td:text('live')")
    eyes.open(address.replace("/?", "/runs/going/?"))
    assert "rounds per second" in page.inner_text("#numbers")
    served.processes[-1].send_signal(signal.SIGSTOP)
    try:
        suspended = time.time() + 1  # an answer may be on its way
        for tab in (page, listing):
            assert_silence(tab, began, suspended)
        assert_states(eyes, ["not known"] * 9)
        assert page.inner_text("#badge") == "no connection"
        assert "rounds per second" not in page.inner_text("#numbers")
        assert "live" not in listing.inner_text("#runs")
    finally:
        served.processes[-1].send_signal(signal.SIGCONT)
    page.wait_for_selector("#badge.live")
    listing.wait_for_selector("#runs td:text('live')")
    eyes.until("!document.querySelector('.table tbody').textContent.includes('not known')")
    assert page.is_hidden("#problem")
    assert listing.is_hidden("#problem")
