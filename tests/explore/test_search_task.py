"""Test that a worker of ``explore`` gets the caller's arguments, and notices variables that differ."""

import functools
import logging

import pytest

from vicinal import explore
from vicinal._explore.arguments import build_setup
from vicinal._explore.searching import search_task, seed_pool
from vicinal._explore.searching.search_task import NeedsOneProcess, SearchTask, VariablesDiffer
from vicinal.node._user_code.shared_state.comparison import VariableDigests

ANSWER = 1
EXPECTED = 1


async def agent(node):
    return ANSWER


def agrees(net):
    return net.results["a"] == EXPECTED


def create_task(function=agent, *, copies_script=False):
    setup, _ = build_setup({"a": []}, function, duration=7, eventually=[agrees])
    return SearchTask(setup, "the options", copies_script=copies_script)


@pytest.mark.parametrize("copies_script", [False, True])
def test_the_arguments_arrive(copies_script):
    task = create_task(copies_script=copies_script)
    setup, options = task.load()
    assert (setup.agent, setup.duration, setup.eventually, options) == (agent, 7, (agrees,), "the options")
    assert (task.load()[0] is setup) == copies_script


@pytest.mark.parametrize("name", ["ANSWER", "EXPECTED"])
def test_a_variable_of_the_agent_or_of_a_condition_that_differs_is_named(name, monkeypatch):
    task = create_task(functools.partial(agent))
    monkeypatch.setitem(globals(), name, 2)
    with pytest.raises(VariablesDiffer, match=name):
        task.load()


def test_a_copy_brings_the_current_values_of_modules(monkeypatch):
    monkeypatch.setitem(globals(), "ANSWER", 5)
    task = create_task(copies_script=True)
    globals()["ANSWER"] = 1
    task.load()
    assert ANSWER == 5


@pytest.mark.parametrize(
    ("owner", "name"), [(search_task, "digest_variables"), (VariableDigests, "list_differences")]
)
def test_variables_that_the_caller_or_the_worker_cannot_read_need_one_process(owner, name, monkeypatch):
    monkeypatch.setattr(owner, name, lambda *args, **options: None)
    with pytest.raises(NeedsOneProcess, match="cannot be compared"):
        create_task().load()


async def give_notice(node):
    logging.getLogger("vicinal").warning("a notice")
    return ANSWER


@pytest.fixture
def killed_seeds(monkeypatch):
    """Let the workers run in this process. Return a list for the seeds whose workers end early."""
    killed = []

    def map_here(function, seeds, jobs, *, if_killed, on_progress):
        for seed in seeds:
            yield seed, if_killed() if seed in killed else function(seed)

    monkeypatch.setattr(seed_pool, "map_in_processes", map_here)
    monkeypatch.setattr(seed_pool, "is_script_unguarded", lambda: False)
    monkeypatch.setattr(seed_pool, "report_progress", lambda *counts: None)
    return killed


def search_two_seeds(function=agent):
    return explore(
        {"a": []},
        function,
        seed=5,
        jobs=2,
        steps=300,
        drift=0.1,
        without=["crash", "pause"],
        eventually=[agrees],
    )


@pytest.mark.parametrize("killed", [[], [5], [6]])
def test_each_seed_is_searched_once_even_if_a_worker_ends_early(killed, killed_seeds, caplog):
    killed_seeds += killed
    assert search_two_seeds().seeds == (5, 6)
    assert caplog.text.count("one process") == len(killed)


@pytest.mark.usefixtures("killed_seeds")
def test_the_caller_gives_a_notice_of_its_workers_once(caplog):
    search_two_seeds(give_notice)
    assert caplog.messages == ["a notice"]


@pytest.mark.vicinal_unchecked
@pytest.mark.usefixtures("killed_seeds")
def test_a_worker_that_is_told_to_stop_makes_no_further_run(monkeypatch, caplog):
    monkeypatch.setattr(seed_pool, "is_stopping", lambda: True)
    assert search_two_seeds().runs == 2
    assert "no fault" in caplog.text
