"""Run a program beside ``mqtt_broker``."""

import textwrap
from pathlib import Path

import pytest

from vicinal import Failure, Simulation
from vicinal.agents import mqtt_broker, run_program


def simulate(program, args=(), *, fresh=(), restart=None, broker=None, host="broker", duration=10, **options):
    async def agent(node):
        if node.id != "app":
            await mqtt_broker(node, show=True, **broker or {})
        await run_program(program, args, fresh=fresh, restart=restart)

    return Simulation({host: ["app"]}, agent, intercept=True, duration=duration, **options)


def fail(program, *args, **options):
    with pytest.raises(Failure) as caught:
        simulate(program, *args, **options).run()
    return caught.value


def call(function, **options):
    """Return what a function returns as the main thread of a program."""
    results = []
    failure = fail(lambda: results.append(function()), **options)
    assert failure.check == "SystemExit", failure
    return results[0]


def write(name, text):
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(textwrap.dedent(text))
    return name


def crash(at, agent="app", down=1):
    return {"event": [{"kind": "crash", "at": at, "agents": [agent], "down": down}]}
