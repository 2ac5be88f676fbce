"""Test the plugin's options and summary in sessions of pytest that run inside this process."""

import re
import sys
from dataclasses import replace

import pytest

from vicinal._explore.search_defaults import SEARCH_DEFAULTS
from vicinal.runner import pytest_plugin

NOTICES = """
import logging, pytest
from vicinal._base.notice import Notice
from vicinal.node.protocol._measuring.evidence import log_unchecked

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
from vicinal._explore.search_defaults import SEARCH_DEFAULTS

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


OTHER_NOTICES = """
import logging, pytest
from vicinal._base.notice import Notice

say = logging.getLogger("vicinal").warning

def test_named(): say("%s", Notice("divergence", "one"))
def test_unnamed(): say("%s", "two")
def test_expected(): say("%s", Notice("faults", "four")); say("%s", Notice("failed-run", "five"))
@pytest.mark.vicinal_ignore("divergence")
def test_ignored(): say("%s", Notice("divergence", "six"))
"""


@pytest.mark.vicinal_unchecked
def test_the_summary_lists_every_other_notice_that_a_test_does_not_expect(run_pytest):
    summary = run_pytest(OTHER_NOTICES).partition("passed, with notices")[2]
    assert re.findall(r"::(\w+)\n  (.*)", summary) == [
        ("test_named", "one"),
        ("test_unnamed", "two"),
    ]


@pytest.mark.vicinal_unchecked
def test_none_of_those_fails_a_strict_test(run_pytest):
    output = run_pytest(OTHER_NOTICES, "--vicinal-strict")
    assert "passed, with notices" in output
    assert "FAILED" not in output


FAILURES = """
import pytest
from vicinal import Simulation, search

async def greet(node): node.broadcast("hello"); await node.receive()
def all_done(net): return len(net.results) == 2
def find(): search([(0, 1)], greet, faults={"loss": 0.5}, eventually=[all_done])

@pytest.mark.parametrize("name", ["a/b", "a:b"])
def test_search(name): find()
def test_story():
    sim = Simulation([(0, 1)], greet, eventually=[all_done])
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
    assert '"title": "test_story: ' in pages[-1].read_text("utf-8")
    assert "test_story: no page: " in run_pytest(FAILURES, "-kstory", "--vicinal-pages=test_inner.py")
