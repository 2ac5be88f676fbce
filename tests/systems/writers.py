"""A user's agents that write files and never close them."""

import asyncio
import atexit
import csv
import ctypes
import faulthandler
import functools
import gzip
import logging.handlers
import multiprocessing
import os
import sys
import tempfile
import threading
import time
import zipfile
from pathlib import Path

from vicinal.mechanisms import Say

FOLDER = Path(__file__).with_name("written")


@functools.cache
def open_files(agent):
    FOLDER.mkdir(exist_ok=True)
    log = logging.getLogger(f"writers.{agent}")
    log.addHandler(logging.handlers.MemoryHandler(100, target=logging.FileHandler(FOLDER / f"{agent}.log")))
    table = csv.writer((FOLDER / f"{agent}.csv").open("w", newline=""))
    packed = gzip.open(FOLDER / f"{agent}.gz", "wt")  # noqa: SIM115
    return table, packed, zipfile.ZipFile(FOLDER / f"{agent}.zip", "w"), log


def write(agent, word):
    table, packed, archive, log = open_files(agent)
    table.writerow([word])
    packed.write(f"{word}\n")
    archive.writestr(word, "")
    log.warning(word)


def end_badly(how):
    if how == "raise":
        raise ValueError("no such column")
    if how == "exit":
        sys.exit("no such column")
    if how == "crash":
        if os.name == "posix":
            import resource

            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        faulthandler._read_null() if os.name == "nt" else ctypes.string_at(0)
    while how == "spin":
        (FOLDER / "spins").touch()
        time.sleep(0.05)


def keep_writing(config):
    """Write two rounds, and a last word. With a rule ``how``, agent b ends badly while the others wait."""
    atexit.register(write, config.agent, "handler")
    try:
        for word in ("one", "two"):
            write(config.agent, word)
            print(config.agent, "wrote", word)
            yield Say(word)
        for _ in range(2):  # so that even b's neighbours' neighbours have written both
            yield Say(None)
        if config.agent == "b":
            end_badly(config.rules.get("how"))
        for _ in range(3):
            yield Say(None)
    finally:
        write(config.agent, "finally")


async def keep_waiting(node):
    atexit.register(write, node.id, "handler")
    try:
        write(node.id, "one")
        write(node.id, "two")
        await asyncio.Event().wait()
    finally:
        write(node.id, "finally")


def never_return():
    while True:
        time.sleep(0.05)


def hang_at_exit(config):
    """Each agent has an endless exit handler, and a also an endless thread. Then b fails."""
    atexit.register(write, config.agent, "handler")
    atexit.register(never_return)
    if config.agent == "a":
        threading.Thread(target=never_return).start()
    for word in ("one", "two", "finally"):
        write(config.agent, word)
        yield Say(word)
    for _ in range(2):
        yield Say(None)
    end_badly("raise" if config.agent == "b" else None)
    yield Say(None)


def use_processes(config):
    """Terminate a child at once, and leave a pool, a timer, a slow thread and a temporary folder behind."""
    child = multiprocessing.Process(target=time.sleep, args=(600,))
    child.start()
    child.terminate()
    child.join()
    yield Say(None)
    use_processes.pool = multiprocessing.Pool(1)
    use_processes.folder = tempfile.TemporaryDirectory(dir=FOLDER.parent)
    threading.Timer(600, print).start()
    threading.Thread(target=write_after_main_thread, args=(config.agent,)).start()
    yield Say(None)
    return {"sum": use_processes.pool.apply(sum, ([1, 2],)), "folder": use_processes.folder.name}


def write_after_main_thread(agent):
    threading.main_thread().join()
    write(agent, "thread")
