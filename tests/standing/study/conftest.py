"""Fixtures for testing studies, which run a network through a table of timed inputs in virtual time."""

import json

import pytest

from tests.standing.adapters.support import START, ring
from vicinal._cli.entry_point import main
from vicinal._cli.standing import study_command as command

HOUR = 3600
MIDNIGHT = START - 18 * HOUR  # 2027-01-05T00:00Z
UTC_DAY = {"date": "2027-01-05", "timezone": "UTC"}
GOODS = {
    "environment": {"capacities": [10.0]},
    "mechanism": {"name": "summary"},
    "topology": ring("ab"),
    "fallback": {"a": 6, "b": 4},
    "decisions": {"interval": HOUR, "guard": 36},
}
CARS = GOODS | {
    "environment": {"kind": "convex", "periods": 4, "limits": {"grid": {"upper": 10}}},
    "mechanism": {"name": "clearing"},
}


@pytest.fixture
def study(tmp_path, capsys, monkeypatch):
    """Return a function that runs ``vicinal run --inputs`` without plotting. That function returns the
    exit code and the run's summary.
    """

    def run(network, table, *options, plot=False):
        if not plot:
            monkeypatch.setattr(command, "draw_study", lambda *arguments: None)
        (tmp_path / "net.json").write_text(json.dumps(network))
        (tmp_path / "day.csv").write_text(table)
        files = [str(tmp_path / "net.json"), "--inputs", str(tmp_path / "day.csv")]
        times = [f"--set=inputs.{key}={value}" for key, value in UTC_DAY.items()]
        code = main(["run", *files, "--virtual", "--json", "--out", str(tmp_path / "out"), *times, *options])
        output = capsys.readouterr()
        return code, json.loads(output.out) if output.out else output.err

    return run
