"""Ctrl-C stops a sweep and leaves no row for its run, whatever the code that it strikes makes of it."""

import contextlib
import os
import signal

import networkx as nx
import pytest

import vicinal
from vicinal._caller.threads.hidden_interrupts import reveal_interrupt


@pytest.fixture(autouse=True)
def usual_handler():
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    assert signal.signal(signal.SIGINT, before) is signal.default_int_handler


def fail_while_cleaning_up():
    try:
        raise KeyboardInterrupt
    finally:
        raise ValueError("half-written")


def wrap_in_another_error():
    error = ValueError("wrapped")
    error.__cause__ = KeyboardInterrupt()
    raise error


def swallow():
    with contextlib.suppress(KeyboardInterrupt):
        signal.raise_signal(signal.SIGINT)


def fail():
    raise ValueError("no interrupt")


def agent(config):
    for round_ in range(3):
        if config.seed == 1 and round_ == 1:
            globals().get(os.environ.get("TROUBLE"), lambda: None)()  # an edited variable would not resume
        yield vicinal.Say(1.0)
    return 1.0


def sweep(out):
    return vicinal.sweep(
        nx.path_graph(2), agent, seeds=3, lockstep=True, out=out, resume=True, library="pyarrow"
    )


@pytest.mark.parametrize("hide", [fail_while_cleaning_up, wrap_in_another_error, swallow])
def test_a_hidden_interrupt_stops_the_sweep_and_its_run_is_repeated(hide, tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TROUBLE", hide.__name__)
        with pytest.raises(KeyboardInterrupt):
            sweep(tmp_path / "sweep")
    assert len((tmp_path / "sweep" / "cells.jsonl").read_text().splitlines()) == 1
    assert sweep(tmp_path / "sweep")["error"].to_pylist() == [None] * 3


def test_a_failed_run_is_stored_while_the_caller_handles_an_earlier_interrupt(tmp_path, monkeypatch):
    monkeypatch.setenv("TROUBLE", "fail")
    try:
        raise KeyboardInterrupt
    except KeyboardInterrupt:
        errors = sweep(tmp_path / "sweep")["error"].to_pylist()
    assert [error is not None for error in errors] == [False, True, False]


def test_an_error_that_is_its_own_cause_passes():
    error = ValueError("circle")
    with pytest.raises(ValueError, match="circle"), reveal_interrupt():
        raise error from error


def test_long_work_can_see_an_interrupt_that_was_swallowed():
    seen = []

    def work():
        with reveal_interrupt() as is_interrupted:
            seen.append(is_interrupted())
            swallow()
            seen.append(is_interrupted())

    with pytest.raises(KeyboardInterrupt):
        work()
    assert seen == [False, True]
