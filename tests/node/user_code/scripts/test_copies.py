"""Test what a copy of a script's code holds, names and refuses."""

import base64
import gc
import random
from dataclasses import replace
from functools import partial

import numpy as np
import pytest

import vicinal
from vicinal import Simulation
from vicinal._explore.interception.stand_ins import EPOCH
from vicinal.node._user_code.script_objects import script_objects
from vicinal.node._user_code.scripts.copying import copy_script_code
from vicinal.node._user_code.scripts.main_guard import find_guarded_script, is_script_unguarded
from vicinal.runner.testing import assert_same_in_all_modes
from vicinal.topologies._python_api.from_python import scenario_from_arguments

PAIR = [("a", "b")]
MIX = "\ndef mix(config):\n    yield Say()\n    return {}\n"


def copy_of(name):
    return copy_script_code([f"__main__:{name}"]).load()[f"__main__:{name}"]


def test_a_copy_keeps_its_file_name(script):
    main = script("def f(): pass")
    assert copy_of("f").__code__.co_filename == main.__file__


@pytest.mark.parametrize("body", ["lambda: xml.dom.minidom", "lambda: (xml.dom.minidom for _ in 'a')"])
def test_a_copy_imports_the_submodules_that_its_inner_code_names(script, body):
    script(f"import xml\nfrom xml.dom import minidom\ndef f(): return {body}")
    assert b"xml.dom.minidom" in base64.b64decode(copy_script_code(["__main__:f"]).data)


def test_the_global_generators_are_not_copied(script):
    script(
        "from random import random, gauss\nfrom numpy.random import rand\ndef f(): return random, gauss, rand"
    )
    assert copy_of("f")() == (random.random, random.gauss, np.random.rand)


def test_closures_go_on_sharing_a_variable(script):
    main = script("""
        def make(count):
            def add():
                nonlocal count
                count += 1
            def f():
                add()
                return count
            return f
        f = make(5)
    """)
    copied = copy_of("f")
    assert (copied(), copied(), main.f()) == (6, 7, 6)


def test_a_recursive_function_gets_a_new_cache(script):
    main = script("@functools.lru_cache(7)\ndef f(k): return 2 * f(k - 1) if k else 1")
    main.f(5)
    copied = copy_of("f")
    assert copied(2) == 4
    assert copied.cache_info() == (0, 3, 7, 3)


def test_intercept_replaces_a_clock_in_copied_globals(script):
    script("from time import time\nasync def agent(node): node.broadcast(0); return time()")
    snapshot = Simulation(PAIR, copy_of("agent"), intercept=True).run()
    assert snapshot.results["a"] == pytest.approx(EPOCH, abs=1)


def test_another_version_of_python_does_not_read_the_pickle(script):
    script("def f(): pass")
    copy = replace(copy_script_code(["__main__:f"]), python="cpython 3.2", data="")
    with pytest.raises(ValueError, match=r"the script runs in cpython 3\.2, but"):
        copy.load()


@pytest.mark.processes
@pytest.mark.extended("starts processes")
@pytest.mark.parametrize("hosts", [None, 1])
def test_a_utility_may_count_its_calls_in_a_list_in_a_strict_run(script, hosts):
    main = script("CALLS = [0]\ndef utility(x):\n    CALLS[0] += 1\n    return np.log(1 + x)")
    problem = {"utilities": dict.fromkeys("ab", main.utility), "capacities": [2]}
    result = vicinal.run(PAIR, "summary", **problem, hosts=hosts, overrides={"notices.strict": True})
    assert result.passed
    assert not result.notices


@pytest.mark.parametrize(
    ("top", "reason"),
    [
        ("import threading\nthing = [threading.Lock()]", "cannot pickle .*lock"),
        ("thing = np.zeros(2**22)", "exceed 32 MiB"),
        ("import typing\nthing = typing.NewType('thing', int)", "only be imported"),
        ("@functools.singledispatch\ndef thing(x): pass", "move it to a module"),
        ("thing = {'all': [BIDS]}", "private inputs of all"),
    ],
)
def test_what_cannot_be_copied_is_refused_by_name_before_the_start(script, tmp_path, top, reason):
    main = script(f"BIDS = {{'a': 1, 'b': 2}}\n{top}\ndef helper(): return thing" + MIX.format("helper()"))
    with pytest.raises(vicinal.UserError, match=f"^thing cannot be copied to other processes: .*{reason}"):
        vicinal.run(PAIR, main.mix, private=main.BIDS)
    assert not (tmp_path / "runs").exists()


def test_every_way_to_processes_refuses_code_that_reaches_all_inputs(script):
    main = script("BIDS = {'a': 1, 'b': 2}\nasync def agent(node): return BIDS" + MIX.format("len(BIDS)"))
    loaded = scenario_from_arguments(PAIR, agent=main.mix, private=main.BIDS)
    for start in (
        partial(vicinal.run, loaded),
        partial(vicinal.run, loaded, seed=1),
        partial(assert_same_in_all_modes, PAIR, main.mix, private=main.BIDS),
        partial(vicinal.run, PAIR, main.agent, private=main.BIDS),
    ):
        with pytest.raises(vicinal.UserError, match="BIDS cannot be copied"):
            start()
    assert vicinal.run(loaded, lockstep=True, plot=False).values["a"] == 2


def test_a_protocol_may_be_a_method_or_a_callable_object(script):
    solver = script("class Solver:\n    def __call__(self, config): yield Say(); return 3").Solver()
    for protocol in (solver, solver.__call__):
        assert vicinal.run(PAIR, protocol, lockstep=True).values["a"] == 3


def test_a_closure_is_kept_only_as_long_as_its_scenario(script):
    main = script(MIX.format(3))
    loaded = scenario_from_arguments(PAIR, agent=partial(main.mix))
    path = loaded.spec.mechanism.function
    result = vicinal.run(loaded, lockstep=True, plot=False)
    del loaded
    gc.collect()
    assert result.values["a"] == 3
    assert path not in script_objects


@pytest.mark.parametrize(
    ("source", "is_unguarded"),
    [
        ("pass", True),
        ("# if __name__ == '__main__':", True),
        ("x = 1  # needs no `if __name__ == '__main__':`", True),
        ("'''Run this without\nif __name__ == '__main__':'''", True),
        ("print(__name__, 'label'.removeprefix('__main__:'))", True),
        ("'label'.split(':')[0] == '__main__', max.__name__", True),
        ("import logging\nlogging.getLogger(__name__).info('label'.replace('__main__', ''))", True),
        ("current_processes = 2", True),
        ("if __name__ == '__main__': pass", False),
        ("if __name__ != '__mp_main__': pass", False),
        ("if __name__ in (\n'builtins',\n'__main__'): pass", False),
        ("if __name__.endswith('__main__'): pass", False),
        ("match __name__:\n    case '__main__': pass", False),
        ("MAIN = '__main__'\ndef start(name): return name == MAIN\nstart(__name__)", False),
        ("if globals().get('__name__') == '__main__': pass", False),
        ("def main(): pass\nif main.__module__ == '__main__': pass", False),
        ("from multiprocessing import current_process as me\nif me().name == 'MainProcess': pass", False),
        ("import multiprocessing\nif multiprocessing.parent_process() is None: pass", False),
    ],
)
def test_a_guard_is_recognised(script, source, is_unguarded):
    script(source)
    assert is_script_unguarded() == is_unguarded
    assert bool(find_guarded_script()) != is_unguarded
