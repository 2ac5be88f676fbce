"""The log of agents in local processes reaches the caller's handlers, once and whole."""

import asyncio
import logging
import os
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import numpy as np
import pytest

import vicinal

pytestmark = [pytest.mark.processes, pytest.mark.vicinal_unchecked, pytest.mark.extended("starts processes")]

PAIR = [(0, 1)]
log = logging.getLogger("plant.meter")


class Unprintable:
    def __str__(self):
        raise RuntimeError


async def logs_everything(node):
    if node.id == 1:
        return
    loop = [1]
    loop.append(loop)
    log.debug("below the level")
    log.info("%s %r %.1f %x %s %s", Path("a"), Path("a"), Decimal("1.25"), np.int64(255), (1, b"b"), loop)
    log.info("%(volts)d V", {"volts": 230}, extra={"site": Path("north"), "phase": 3, "odd": Unprintable()})
    log.info("login %s", {"password": "secret"})
    log.info("%d", "secret")
    logging.getLogger("plant.quiet").warning("below its own level")
    logging.getLogger("plant.audit").error("not propagated")
    logging.warning("through the root")
    try:
        raise KeyError("meter")
    except KeyError:
        log.exception("failed")
    await asyncio.to_thread(log.info, "from a thread")


def test_records_pass_the_levels_and_filters_of_the_caller(caplog, capfd, monkeypatch):
    def mask(record):
        if isinstance(record.args, dict) and "password" in record.args:
            record.args = {"password": "***"}
        return True

    caplog.set_level(logging.ERROR, "plant.quiet")
    caplog.set_level(logging.INFO, "plant")
    monkeypatch.setattr(log, "filters", [mask])
    monkeypatch.setattr(logging.getLogger("plant.audit"), "propagate", False)
    monkeypatch.setattr(logging.getLogger("plant.audit"), "handlers", [logging.NullHandler()])
    assert vicinal.run(PAIR, logs_everything, out=False).passed
    records = [x for x in caplog.records if x.name != "vicinal"]
    assert [x.getMessage() for x in records] == [
        f"a {Path('a')!r} 1.2 ff (1, b'b') [1, [...]]",
        "230 V",
        "login {'password': '***'}",
        "%d (its arguments do not fit: TypeError)",
        "through the root",
        "failed",
        "from a thread",
    ]
    assert (records[1].site, records[1].phase, records[1].funcName) == ("north", 3, "logs_everything")
    assert records[5].exc_info[0] is KeyError
    assert 'raise KeyError("meter")' in caplog.text
    assert 'raise KeyError("meter")' in logging.Formatter().formatException(records[5].exc_info)
    assert capfd.readouterr().err == ""


async def ends_badly(node):
    try:
        if node.id == 0:
            await node.receive()
            log.error("last words")
            os._exit(3)
        node.broadcast("waiting")
        await asyncio.sleep(100)
    finally:
        log.error("cleaned up")


def test_the_last_lines_of_a_failed_run_arrive(caplog):
    with pytest.raises(vicinal.RunFailed):
        vicinal.run(PAIR, ends_badly, out=False)
    assert [x.message for x in caplog.records if x.name == log.name] == ["last words", "cleaned up"]


def floods(config):
    for k in range(config.private):
        log.warning("line %d", k)
    yield vicinal.Say()


def test_a_flood_arrives_whole_and_in_order(monkeypatch):
    numbers = []
    monkeypatch.setattr(log, "filters", [lambda record: numbers.append(record.args[0])])
    assert vicinal.run(PAIR, floods, private={0: 6000, 1: 0}, out=False).passed
    assert numbers == list(range(6000))  # several files


def test_a_handler_that_asserts_fails_the_run(monkeypatch):
    monkeypatch.setattr(log, "filters", [lambda record: pytest.fail("an agent has logged")])
    result = vicinal.run(PAIR, floods, private={0: 2, 1: 0}, out=False)
    assert not result.passed
    assert ["an agent has logged" in notice for notice in result.notices] == [True]


async def configures_itself(node):
    logging.basicConfig(filename=f"{node.id}.log", level=logging.DEBUG, format="own %(message)s")
    log.debug("detail")
    log.error("fault")
    private = logging.getLogger("private")
    private.propagate = False
    private.addHandler(logging.NullHandler())
    private.error("kept to itself")


def test_an_agent_keeps_what_it_has_configured(caplog, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert vicinal.run(PAIR, configures_itself, out=False).passed
    assert Path("1.log").read_text() == "own detail\nown fault\n"
    assert [x.message for x in caplog.records if x.name != "vicinal"] == ["fault", "fault"]


def test_the_workers_of_a_sweep_log_to_the_caller(caplog):
    vicinal.sweep(PAIR, floods, private={0: 1, 1: 0}, seeds=2, jobs=2, progress=False)
    assert [x.message for x in caplog.records if x.name == log.name] == ["line 0", "line 0"]


MODULE = """
import logging
{on_import}
log = logging.getLogger("meter")

async def agent(node):
    {in_agent}
    log.info("info")
    log.error("error")
"""
SCRIPT = """
import logging, meter, vicinal
{in_script}
meter.log.error("before")
assert vicinal.run([(0, 1)], meter.agent, out=False).passed
"""
TO_FILE = "logging.basicConfig(filename='log', filemode='w', format='%(message)s', level='INFO')"
TO_TERMINAL = "logging.basicConfig(format='%(message)s')"
PREFIX = "logging.getLogger('meter').addFilter(lambda x: setattr(x, 'msg', '>' + x.msg) or True)"
PROGRAMS = {
    "file on import": ((f"{TO_FILE}; {PREFIX}", "", ""), ">before >error >error >info >info"),
    "level of the script": ((TO_FILE, "", "logging.root.setLevel('ERROR')"), "before error error"),
    "disable": (("", "", "logging.disable()"), ""),
    "agent and script": (("", TO_TERMINAL, TO_TERMINAL), "before error error"),
    "nothing": (("", "", ""), "before error error"),
}


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_script_gets_each_line_once(program, tmp_path):
    (on_import, in_agent, in_script), expected = PROGRAMS[program]
    (tmp_path / "meter.py").write_text(MODULE.format(on_import=on_import, in_agent=in_agent))
    (tmp_path / "main.py").write_text(SCRIPT.format(in_script=in_script))
    (tmp_path / "log").touch()
    done = subprocess.run(
        [sys.executable, "main.py"], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    assert sorted((done.stderr + (tmp_path / "log").read_text()).split()) == expected.split()


WITH_JOBS = f"""
import logging, vicinal
{TO_FILE}
logging.info("top")

async def agent(node):
    logging.info("searched")

def in_rounds(config):
    logging.info("swept")
    yield vicinal.Say()

if __name__ == "__main__":
    logging.getLogger("vicinal").setLevel("ERROR")
    vicinal.explore([(0, 1)], agent, jobs=2, steps=20, duration=1, progress=False)
    logging.info("between")
    vicinal.sweep([(0, 1)], in_rounds, seeds=2, jobs=2, progress=False)
"""


def test_workers_keep_the_log_that_a_script_opens_at_its_top_level(tmp_path):
    (tmp_path / "main.py").write_text(WITH_JOBS)
    subprocess.run([sys.executable, "main.py"], cwd=tmp_path, check=True)
    top, *searched, between = (lines := (tmp_path / "log").read_text().split())[:-4]
    assert (top, set(searched), between, lines[-4:]) == ("top", {"searched"}, "between", ["swept"] * 4)
