"""Compute the results that users of version 0.4.0 rely on: its streets, polls and explorations.

``5b867e62/results.json`` holds the output of this script under that release. Never write it again with a
later version: a difference means that a user's files, seed or failing test now give another result.
"""

import contextlib
import io
import json
import runpy
import shutil
import sys
import tempfile
from pathlib import Path

import vicinal
from benchmarks.planted_bugs import PROTOCOLS
from tests.released.pinned_results import write_pinned_results
from vicinal._cli.entry_point import main
from vicinal.agents import Failure, Register, explore, linearizable

RELEASE = Path(__file__).parent / "5b867e62"
EXAMPLE_STREET = Path(__file__).parents[2] / "docs/examples/convex/street"

STREET = """
topology = { nodes = ["car", "house"], edges = [["car", "house"]] }
[environment]
kind = "convex"
timezone = "Europe/Berlin"
start = "2027-01-05 18:00"
end = "2027-01-05 21:00"
tariff = { file = "prices.csv", add = 0.18 }
limits.grid.upper = 9
agents.car = { device = "vehicle", energy = 12, power = 11, arrive = "18:00", depart = "21:00" %s }
agents.house = { device = "load", power = { file = "meter.csv" %s } }
"""
PRICES = "HourUTC,Price (EUR/MWh)\n2027-01-05 17:00,120\n2027-01-05 18:00,40\n2027-01-05 19:00,70\n"


def _format_rows(heading, row):
    """Return a file with one ``row`` for each of three hours, whose readings are 1, 2 and 3."""
    rows = [row.format(hour=hour, next=hour + 1, value=hour - 17) for hour in (18, 19, 20)]
    return "\n".join([heading, *rows]) + "\n"


PLAIN_METER = _format_rows("time,power (kW)", "2027-01-05 {hour}:00,{value}")
# name -> the house's meter file, further keys of its series, further keys of the car
STREETS = {
    "plain": (PLAIN_METER, "", ""),
    "min-power": (PLAIN_METER, "", ", min_power = 5.5"),
    "ends": (_format_rows("time,kWh", "2027-01-05 {next}:00,{value}"), ', stamps = "end"', ""),
    "customer-line": (
        _format_rows(
            "Customer;1000\n\nVon;Bis;Wert;Einheit", "05.01.2027 {hour}:00;05.01.2027 {hour}:59;{value},5;kWh"
        ),
        "",
        "",
    ),
    "row-of-units": (_format_rows("time,house\n,W", "2027-01-05 {hour}:00,{value}00"), "", ""),
    "range-of-hours": (_format_rows("Date,Hours,kWh", "2027-01-05,{hour}:00 - {next}:00,{value}"), "", ""),
    "zone-in-title": (
        _format_rows("Times in UTC\ntime,kW", "2027-01-05 {hour}:00,{value}").replace(
            "\n2027-01-05 18:00", "\n2027-01-05 17:00,4\n2027-01-05 18:00"
        ),
        "",
        "",
    ),
    "day-and-night": (
        "time,Day (kWh),Night (kWh)\n2027-01-05 18:00,1,\n2027-01-05 19:00,,2\n2027-01-05 20:00,3,\n",
        ', column = "Day"',
        "",
    ),
    "kinds-of-row": (
        _format_rows("time,kind,kWh", "2027-01-05 {hour}:00,import,{value}\n2027-01-05 {hour}:00,export,9"),
        ', where = { kind = "import" }',
        "",
    ),
}

MENTORS = "Name,First choice,Second choice\nRoth,Ada,Ben\nLin,Cem,Dora\n"
# name -> the arguments of `vicinal decide`, the content of poll.csv
POLLS = {
    "framadate": (
        "vote poll.csv --cells Ja=1,Vielleicht=0.5",
        (
            ",2027-01-12,2027-01-12,2027-01-13,\n,18h,20h,18h,\n"
            "Ada,Ja,Nein,Vielleicht,\nBen,Nein,Ja,Ja,\nCem,Ja,Nein,Ja,\n"
        ),
    ),
    "doodle": (
        "vote poll.csv",
        'Poll "Lunch",,,\n,,,\n,Mon,Tue,Wed\nAda,OK,,(OK)\nBen,,OK,OK\nCem,OK,,OK\nCount,2:0:1,1:0:2,2:1:0\n',
    ),
    "form-with-choices": (
        "vote poll.csv",
        (
            "Timestamp,Name,First choice,Second choice\n2027-01-05 10:00:00,Ada,Lake,Zoo\n"
            "2027-01-05 10:05:00,Ben,Hill,Lake\n2027-01-05 10:09:00,Cem,Lake,Hill\n"
        ),
    ),
    "grid-of-ranks": (
        "vote poll.csv --cells ranks",
        "Name,Trip [Lake],Trip [Zoo],Trip [Hill]\nAda,1,2,3\nBen,2,1,3\nCem,1,3,2\n",
    ),
    "scores-with-total": ("vote poll.csv --cells scores", "Name,Lake,Hill\nAda,5,1\nBen,2,3\nTotal,7,4\n"),
    "slots": (
        "assign poll.csv --capacity 1",
        "Name,Mon,Tue,Wed\nAda,Yes,No,Yes\nBen,Yes,No,No\nCem,No,Yes,No\n",
    ),
    "mentors": (
        "match mentors.csv poll.csv --capacity 2",
        "Name,First choice,Second choice\nAda,Roth,Lin\nBen,Roth,Lin\nCem,Lin,Roth\nDora,Lin,Roth\n",
    ),
}

# name -> a protocol of the benchmark or "register", its rules, further arguments of `explore`
EXPLORATIONS = {
    "paxos": ("paxos", {}, {"steps": 3000}),
    "lease-with-drift": ("lease", {}, {"steps": 4000, "seed": 1, "drift": 0.001, "without": ["pause"]}),
    "flood-in-order": ("flood", {}, {"steps": 3000, "fifo": True}),
    "push-sum": ("push-sum", {}, {"steps": 6000, "seed": 2}),
    "durable-register": ("register", {"durable": True}, {"steps": 3000, "without": ["duplicate", "delay"]}),
    "volatile-register": ("register", {}, {"without": ["duplicate"]}),
    "raft-always-truncate": ("raft", {"bug": "always-truncate"}, {}),
    "paxos-own-value": ("paxos", {"bug": "own-value"}, {}),
    "2pc-send-before-log": ("2pc", {"bug": "send-before-log"}, {"seed": 1}),
    "lease-pause-after-check": ("lease", {"bug": "pause-after-check"}, {}),
    "push-sum-lost-mass": ("push-sum", {"bug": "lost-mass"}, {}),
    "flood-ack-clears-all": ("flood", {"bug": "ack-clears-all"}, {}),
}
EXPLORATION_COUNTS = (
    "runs",
    "complete_runs",
    "steps",
    "faults",
    "rates",
    "step_kinds",
    "step_kinds_struck",
    "abandoned",
    "quiet",
    "not_tried",
    "operations",
)


def compute_bills(name):
    """Return the bills of one of ``STREETS``, or of the manual's street if ``name`` is "example"."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        if name == "example":
            shutil.copytree(EXAMPLE_STREET, folder, dirs_exist_ok=True)
        else:
            meter, series_keys, car_keys = STREETS[name]
            Path("meter.csv").write_text(meter)
            Path("prices.csv").write_text(PRICES)
            Path("street.toml").write_text(STREET % (car_keys, series_keys))
        result = vicinal.run("street.toml", lockstep=True, plot=False, warn=lambda text: None)
        return {"passed": result.passed, "rows": result.to_frame("pyarrow", of="bill").to_pylist()}


def compute_poll(name):
    """Return the tally of one of ``POLLS``, and what each person gets."""
    arguments, content = POLLS[name]
    output = io.StringIO()
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.chdir(folder),
        contextlib.redirect_stdout(output),
    ):
        Path("poll.csv").write_text(content)
        Path("mentors.csv").write_text(MENTORS)
        code = main(f"decide {arguments} --rule total --set record.plot=false --json".split())
    decision = json.loads(output.getvalue())
    return {"code": code, "drawn": decision["drawn_names"], "tally": decision.get("tally")}


def compute_exploration(name):
    """Return the counts of one of ``EXPLORATIONS``, or its shrunk failure, as JSON data."""
    protocol, rules, options = EXPLORATIONS[name]
    if protocol == "register":
        graph = {"server": ["a", "b"]}
        agent = runpy.run_path(str(RELEASE / "failed/history/register.py"))["register"]
        conditions = {"duration": 1, "eventually": [linearizable(Register())]}
    else:
        graph, agent, conditions = PROTOCOLS[protocol]
    try:
        exploration = explore(graph, agent, rules=rules, progress=False, **conditions, **options)
    except Failure as failure:
        found = {key: getattr(failure, key) for key in ("check", "time", "seed", "faults", "digest")}
    else:
        found = {key: getattr(exploration, key) for key in EXPLORATION_COUNTS}
    return json.loads(json.dumps(found))


if __name__ == "__main__":
    write_pinned_results(
        Path(sys.argv[1]),
        {
            "streets": {name: compute_bills(name) for name in [*STREETS, "example"]},
            "polls": {name: compute_poll(name) for name in POLLS},
            "explorations": {name: compute_exploration(name) for name in EXPLORATIONS},
        },
    )
