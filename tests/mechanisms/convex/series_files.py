"""Write small meter and price files, and read them as a scenario does."""

import re
import tomllib
from pathlib import Path

import pytest

from vicinal.topologies import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

EVENING = {"timezone": "Europe/Berlin", "start": "2027-01-05 18:00", "end": "21:00", "hours": 1}


HOURS = {17: 1, 18: 2, 19: 4, 20: 8, 21: 1}


def load(power=1, **keys):
    utilities = {"flat": {"device": "load", "power": power}, "shop": {"device": "load", "power": 1}}
    environment = {"kind": "convex", "limits": {"grid": {"upper": 1e6}}, **keys}
    return scenario_from_arguments([("flat", "shop")], utilities=utilities, environment=environment)


def read(text, plan=EVENING, *, price=False, **keys):
    """Return the values that a file gives in the plan, and the notices and readings."""
    Path("meter.csv").write_text(text, encoding="utf-8")
    series = {"file": "meter.csv", **keys}
    loaded = load(tariff=series, **plan) if price else load(series, **plan)
    section = loaded.spec.environment
    return section.tariff if price else section.agents["flat"].power, "\n".join(
        [*loaded.notes, *loaded.readings]
    )


def table(header, row, hours=HOURS):
    rows = (row.format(h=hour, next=hour + 1, value=value) for hour, value in hours.items())
    return "\n".join([header, *rows]) + "\n"


def open_keys(text, plan=EVENING, **keys):
    """Return name -> choices for the keys that the refusal of a file asks for."""
    with pytest.raises(ScenarioError, match="can be read in several ways") as refusal:
        read(text, plan, **keys)
    lines = re.findall(r"(?m)^    (\w+) = (.*?)  # ", str(refusal.value))
    return {name: tomllib.loads(f"x = [{choices.replace(' or ', ', ')}]")["x"] for name, choices in lines}


PLAIN = table("start,kWh", "2027-01-05 {h}:00,{value}")
