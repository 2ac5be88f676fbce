"""Test the plugin's options and summary in sessions of pytest that run inside this process."""

import re
import sys
from dataclasses import replace

import pytest

from vicinal.runner import pytest_plugin
from vicinal.runner._explore.search_defaults import SEARCH_DEFAULTS

NOTICES = """
import logging, pytest
from vicinal.node._notice import Notice
from vicinal.node.protocol._evidence import log_unchecked

say = logging.getLogger("vicinal").warning
log_unchecked("on import")

@pytest.fixture
def doubtful(): say("not checked: in setup")
@pytest.fixture
def broken(doubtful): raise OSError

def test_sound(): say("another notice"); say("%s", Notice(None, "not checked: is only quoted"))
def test_twice(): log_unchecked("twice"); log_unchecked("twice")
def test_setup(doubtful): pass
def test_error(broken): pass
def test_skipped(doubtful): pytest.skip()
@pytest.mark.xfail
def test_unexpected(doubtful): pass
@pytest.mark.vicinal_unchecked
def test_intended(doubtful): pass
"""
DEFAULTS = """
from vicinal.runner._explore.search_defaults import SEARCH_DEFAULTS

def test_defaults(): print("defaults:", SEARCH_DEFAULTS.seed, SEARCH_DEFAULTS.seconds)
"""
# These plugins would change the state of the process, which belongs to the outer session.
LEFT_OUT = ("cacheprovider", "faulthandler", "logging", "threadexception", "unraisableexception")


@pytest.fixture
def run_pytest(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    monkeypatch.setattr(SEARCH_DEFAULTS, "seed", 0)
    monkeypatch.setattr(SEARCH_DEFAULTS, "seconds", None)
    monkeypatch.setattr(SEARCH_DEFAULTS, "is_thorough", False)

    def run(source, *options, plugins=()):
        (tmp_path / "test_inner.py").write_text(source)
        plain = ["-s", "--assert=plain", "--tb=no", "--import-mode=importlib"]
        pytest.main([*plain, *(f"-pno:{name}" for name in LEFT_OUT), *options], [pytest_plugin, *plugins])
        sys.modules.pop("test_inner", None)
        return "".join(capsys.readouterr())

    return run


@pytest.mark.vicinal_unchecked
def test_the_summary_has_each_notice_of_an_unmarked_pass_once(run_pytest):
    output = run_pytest(NOTICES)
    summary = output.partition("passed, but not checked")[2].partition("short test summary")[0]
    assert re.findall(r"(?:::|not checked: )(.*)", summary) == [
        "test_twice",
        "twice",
        "test_setup",
        "in setup",
    ]
    assert "--vicinal-seed" not in output


@pytest.mark.vicinal_unchecked
def test_the_strict_option_fails_those_tests_after_running_them(run_pytest):
    output = run_pytest(NOTICES, "--vicinal-strict", "--tb=line")
    assert re.findall(r"FAILED \S+::(\w+)", output) == ["test_twice", "test_setup"]
    assert "not checked: twice" in output
    assert "passed, but not checked" not in output


@pytest.mark.parametrize(("option", "seconds"), [("--vicinal-seed 7", None), ("--vicinal-seconds 0.5", 0.5)])
def test_an_option_sets_the_default_of_searches_for_its_session(run_pytest, option, seconds):
    before = replace(SEARCH_DEFAULTS)
    output = run_pytest(DEFAULTS, *option.split())
    assert option in output
    assert f"defaults: {0 if seconds else 7} {seconds}" in output
    assert before == SEARCH_DEFAULTS


def test_a_random_seed_is_printed_and_passed_to_the_workers_of_xdist(run_pytest):
    class Worker:
        def pytest_sessionstart(self, session):
            self.workerinput = {}
            session.config.hook.pytest_configure_node(node=self)

    worker = Worker()
    output = run_pytest(DEFAULTS, "--vicinal-seed=random", plugins=[worker])
    (seed,) = worker.workerinput.values()
    assert f"--vicinal-seed {seed}" in output


def test_no_time_for_a_search_is_refused(run_pytest):
    assert "seconds > 0" in run_pytest(DEFAULTS, "--vicinal-seconds=0")


def test_the_marker_is_registered(run_pytest):
    assert "vicinal_unchecked" in run_pytest("", "--markers")


SEARCHES = """
import asyncio, contextlib
from vicinal.agents import Failure, explore

async def idle(node): await asyncio.sleep(1)

async def leak(node):
    slots = asyncio.Semaphore(1)
    while True:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.5):
                await slots.acquire()
                await asyncio.sleep(0)
                await asyncio.sleep(0)
                slots.release()
        node.state["leaked"] = slots.locked()
        await asyncio.sleep(0.3)

def no_leak(net): return not any(state.get("leaked") for state in net.states.values())

def search(agent=idle, steps=1, **options):
    return explore([("a", "b")], agent, duration=3, always=[no_leak], steps=steps, shrink=False, **options)

def test_plain(): print("plain:", search().options_off)
def test_stated(): print("stated:", search(hold=False, intercept=True).options_off)
def test_leak():
    try: search(leak, 5000)
    except Failure as failure: print(failure)
"""


@pytest.mark.vicinal_unchecked
def test_the_summary_names_the_options_that_were_off_by_default_once(run_pytest):
    output = run_pytest(SEARCHES, "-k", "not leak")
    assert output.count("off: hold, stall, short_reads. --vicinal-thorough turns them on") == 1
    assert "2 passed" in output
    assert "off: stall, short_reads. " in run_pytest(SEARCHES, "-k", "stated")


@pytest.mark.vicinal_unchecked
def test_the_thorough_option_turns_on_what_a_search_does_not_set_and_a_failure_says_so(run_pytest):
    output = run_pytest(SEARCHES, "--vicinal-thorough")
    assert "plain: ()" in output
    assert "stated: ('hold',)" in output
    assert "Found by explore with seed=0, hold=True, stall=True.\n" in output
    assert "turns them on" not in output
    assert not SEARCH_DEFAULTS.is_thorough


FAILURES = """
import pytest
from vicinal.agents import Simulation, search

async def greet(node): node.broadcast("hello"); await node.receive()
def all_done(net): return len(net.results) == 2
def find(): search([(0, 1)], greet, native=True, faults={"loss": 0.5}, eventually=[all_done])

@pytest.mark.parametrize("name", ["a/b", "a:b"])
def test_search(name): find()
def test_story():
    sim = Simulation([(0, 1)], greet, native=True, eventually=[all_done])
    sim.cut(0, 1)
    sim.run()
@pytest.mark.xfail
def test_known(): find()
def test_other(): assert False
"""


@pytest.mark.extended("several searches")
def test_each_failure_gets_a_page_of_its_own(run_pytest, tmp_path):
    output = run_pytest(FAILURES, "--vicinal-pages", "new/pages")
    pages = sorted((tmp_path / "new/pages").iterdir())
    assert [page.name.rpartition("-")[0] for page in pages] == [
        "test_search-a-b",
        "test_search-a-b",
        "test_story",
    ]
    assert all(str(page) in output and "all_done at " in page.read_text("utf-8") for page in pages)
    assert "test_story: no page: " in run_pytest(FAILURES, "-kstory", "--vicinal-pages=test_inner.py")
