"""Test that a second Ctrl-C ends a step that never returns, on every system."""

import json

import pytest

STUCK = """
import os
from vicinal.mechanisms import Say

def line_search():
    os.write(1, b"stuck\\n")
    while True:
        pass

def descend(config):
    yield Say(1.0)
    if config.agent == "b":
        line_search()
"""
SCENARIO = """
topology = { edges = [["a", "b"]] }
mechanism = { agent = "stuck:descend" }
"""
SCRIPT = """
import asyncio, sys, vicinal

def call():
    try:
        {}
    except KeyboardInterrupt:
        sys.exit(130)

async def cell():
    call()

{}
"""
RUN = "vicinal.run('stuck.toml', lockstep=True, out='run')"
PROGRAMS = {
    "command": ("vicinal", "run", "stuck.toml", "--virtual", "--quiet", "--out=run"),
    "script": ("python", "-c", SCRIPT.format(RUN, "call()")),
    "inside a loop": (
        "python",
        "-c",
        SCRIPT.format(RUN, "asyncio.new_event_loop().run_until_complete(cell())"),
    ),
    "sweep": ("python", "-c", SCRIPT.format("vicinal.sweep('stuck.toml', seeds=4, jobs=2)", "call()")),
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_second_ctrl_c_ends_an_endless_step_and_names_it(user, name):
    (user.folder / "stuck.py").write_text(STUCK)
    (user.folder / "stuck.toml").write_text(SCENARIO)
    program = user.start(*PROGRAMS[name])
    # Wait for both workers of a sweep, because Ctrl-C kills one that is still starting.
    program.until(lambda: program.out.count("stuck") == (2 if name == "sweep" else 1))
    program.press_ctrl_c()
    program.until(lambda: "waiting for agent b in line_search" in program.err)
    program.press_ctrl_c()
    assert program.wait() == 130
    assert "interrupted agent b in line_search" in program.err
    if name != "sweep":
        assert "stuck.py, line" in json.loads((user.folder / "run" / "failed.json").read_bytes())["error"]
