"""Test that the reports which ``watch`` gets do not change later."""

import asyncio
import copy

import pytest

import vicinal
from vicinal.mechanisms import Say
from vicinal.runner._async_runs import recording
from vicinal.runner._modes import lockstep
from vicinal.runner._virtual import virtual_time

IN_ROUNDS = {"name": "protocol", "agent": f"{__name__}:count_in_rounds"}
IN_SECONDS = {"name": "async", "agent": f"{__name__}:count_in_seconds", "duration": 1}


def count_in_rounds(config):
    record = {}
    for k in range(5):
        record["k"] = k
        yield Say(1.0, record=record)


async def count_in_seconds(node):
    for k in range(5):
        node.record(k=k)
        await asyncio.sleep(0.1)


@pytest.mark.parametrize(
    ("mechanism", "mode"),
    [(IN_ROUNDS, "lockstep"), (IN_ROUNDS, "virtual"), (IN_SECONDS, "virtual")],
    ids=["lockstep", "virtual", "async"],
)
def test_a_kept_report_stays_as_it_was_given(mechanism, mode, monkeypatch):
    monkeypatch.setattr(lockstep, "REPORT_EVERY", 0)
    monkeypatch.setattr(lockstep, "REPORT_SHARE", 0)
    monkeypatch.setattr(virtual_time, "WATCH_EVERY", -1)
    monkeypatch.setattr(recording, "WATCH_EVERY", -1)
    kept = []
    copies = []

    def watch(agent, report):
        kept.append(report)
        copies.append(copy.deepcopy(report))

    scenario = {"topology": {"edges": [["a", "b"]]}, "mechanism": mechanism}
    vicinal.run(scenario, watch=watch, plot=False, **{mode: True})
    assert len({report["record"].get("k") for report in copies}) > 1
    assert kept == copies
