"""Test that agents in processes find the program's objects as they are, and its folder."""

import os
import sys
import threading
from pathlib import Path

import pytest

import vicinal
from vicinal.node._user_code.scripts.copying import copy_script_code

PAIR = [(0, 1)]
AGENT = "\ndef agent(config):\n    yield Say()\n    return {}\n"
SETTINGS = """
import dataclasses, enum, functools, random, threading
import numpy as np
from vicinal import Say

@dataclasses.dataclass
class Settings:
    quorum: int = 2

    @classmethod
    @functools.cache
    def instance(cls):
        return cls()

@functools.cache
def get_settings():
    return Settings()

@functools.lru_cache(typed=True)
def get_table(name, *, size):
    return {"size": size}

@functools.cache
def get_generator():
    return random.Random()

@functools.cache
def get_guarded():
    return {"lock": threading.Lock(), "quorum": 2}

class Tariff(enum.Enum):
    DAY = (1.0, 8)
    NIGHT = (0.25, 22)

    def __init__(self, price, start):
        self.price, self.start = price, start

class Model:
    def __init__(self):
        self.theta = np.zeros(3)
        self.layers = {"w": self.theta[:2], "b": self.theta[2:]}

    def step(self):
        self.layers["w"] += 2
        self.layers["b"] += 1
        return self.theta.tolist()

model = Model()
"""
ALL_SETTINGS = (
    "get_settings().quorum, Settings.instance().quorum, get_table('a', size=1)['size'], "
    "get_table('b', size=1)['size'], Tariff.DAY.price, Tariff.NIGHT.price, model.step(), "
    "get_guarded()['quorum']"
)
in_processes = pytest.mark.extended("starts real processes")


@pytest.fixture(params=["script", "module"])
def define(request, script, tmp_path, monkeypatch):
    """Return a function from source text to its module, which is the script or a module beside it."""

    def import_text(source):
        script("")
        (tmp_path / "service.py").write_text(source)
        monkeypatch.syspath_prepend(tmp_path)
        request.addfinalizer(lambda: sys.modules.pop("service", None))
        return __import__("service")

    return script if request.param == "script" else import_text


def copy_of(name):
    return copy_script_code([f"__main__:{name}"]).load()[f"__main__:{name}"]


@pytest.mark.processes
@in_processes
def test_changed_settings_reach_processes(define):
    code = define(SETTINGS + AGENT.format(ALL_SETTINGS))
    code.get_settings().quorum = 3
    code.Settings.instance().quorum = 4
    code.get_table("a", size=1)["size"] = 5
    code.Tariff.DAY.price = 6
    code.model.theta[0] = 7
    code.get_guarded()["quorum"] = 8
    result = vicinal.run(PAIR, code.agent, plot=False, hosts=2)
    assert result.passed
    assert result.values[0] == result.values[1] == (3, 4, 5, 1, 6, 0.25, [9, 2, 1], 8)


def test_a_result_with_a_lock_or_a_large_array_gets_the_programs_other_parts(script):
    main = script("""
        import threading, time
        class Client:
            def __init__(self):
                self.pool = {"lock": threading.Lock(), "size": 1}
                self.table = np.ones(200_000)
                self.opened = time.perf_counter()
        @functools.cache
        def get_client(): return Client()
    """)
    client = main.get_client()
    client.pool["size"] = 3
    copied = copy_of("get_client")()
    assert (copied.pool["size"], copied.opened, copied.table.sum()) == (3, client.opened, 200_000)
    assert copied.pool["lock"] is not client.pool["lock"]


def test_a_generator_in_a_cache_is_not_copied(script):
    main = script(SETTINGS)
    generator = main.get_generator()
    assert copy_of("get_generator")().random() != generator.random()


@pytest.mark.processes
@in_processes
def test_a_changed_part_that_cannot_be_copied_fails_the_run_until_the_cache_is_cleared(define):
    code = define(SETTINGS + AGENT.format("get_guarded()['quorum']"))
    code.get_guarded()["lock"] = threading.RLock()
    with pytest.raises(vicinal.RunFailed, match=r"get_guarded has another value.*get_guarded\.cache_clear"):
        vicinal.run(PAIR, code.agent, plot=False)
    code.get_guarded.cache_clear()
    assert vicinal.run(PAIR, code.agent, plot=False).values == {0: 2, 1: 2}


@pytest.mark.parametrize(
    "decorator", ["cache", "lru_cache", "lru_cache(typed=True)", "lru_cache(None, True)"]
)
def test_a_copy_of_a_cache_has_the_result_of_each_kind_of_call(script, decorator):
    main = script(f"@functools.{decorator}\ndef f(*arguments, **keywords): return []")
    calls = [
        ((), {}),
        ((1,), {}),
        (("a", 2.0), {}),
        (((1, 2),), {}),
        ((), {"a": 1}),
        ((1,), {"a": 1, "b": 2}),
    ]
    for number, (arguments, keywords) in enumerate(calls):
        main.f(*arguments, **keywords).append(number)
    copied = copy_of("f")
    assert [copied(*arguments, **keywords) for arguments, keywords in calls] == [[0], [1], [2], [3], [4], [5]]
    assert copied(7) == []
    copied.cache_clear()
    assert (copied(), main.f()) == ([], [0])


def test_a_cached_function_still_has_its_effects_in_the_copy(script):
    main = script("""
        calls = []
        @functools.cache
        def start():
            calls.append(1)
            return {}
        def f(): return start(), calls
    """)
    main.start()["changed"] = True
    main.calls.clear()
    assert copy_of("f")() == ({"changed": True}, [1])


@pytest.mark.extended("starts another interpreter")
def test_only_a_changed_cache_is_sent_to_other_machines(script, tmp_path, monkeypatch):
    script("")
    (tmp_path / "remote_service.py").write_text(SETTINGS + AGENT.format("get_settings().quorum"))
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "remote_service", raising=False)
    settings = __import__("remote_service").get_settings()

    def is_sent():
        return bool(copy_script_code([], values_of=["remote_service:agent"], for_other_machines=True))

    assert not is_sent()
    settings.quorum = 3
    assert is_sent()


def test_a_temporary_copy_of_an_enum_leaves_the_attributes_of_its_members(script):
    main = script("""
        import enum
        class Kind(enum.Enum):
            A = 1
            def __init__(self, _): self.seen = []
        def f(): return Kind.A
    """)
    seen = main.Kind.A.seen
    with copy_script_code(["__main__:f"]).install_temporarily():
        main.Kind.A.seen.append(1)
    assert main.Kind.A.seen is seen
    assert seen == []


@pytest.mark.shared_state
def test_agents_in_one_process_have_their_own_views_inside_an_object(script):
    main = script(SETTINGS + AGENT.format("model.step()"))
    variables = {"theta": "own", "layers": "own"}
    result = vicinal.run(PAIR, main.agent, lockstep=True, plot=False, out=False, variables=variables)
    assert (result.passed, result.values) == (True, {0: [2, 2, 1], 1: [2, 2, 1]})
    assert not main.model.theta.any()


VIEWS_BESIDE_A_COUNTER = """
    data = np.arange({size}).astype({kind})
    state = {{"head": data[:2], "steps": 0}}
    def agent(config):
        state["steps"] += 1
        state["head"] += 5
        yield Say()
        return state["steps"], int(data[1])
"""


@pytest.mark.shared_state
@pytest.mark.parametrize("size", [4, 10_000])
def test_agents_in_one_process_have_their_own_container_of_a_view(script, size):
    main = script(VIEWS_BESIDE_A_COUNTER.format(size=size, kind="float"))
    variables = {"state": "own", "data": "own"}
    result = vicinal.run(PAIR, main.agent, lockstep=True, plot=False, out=False, variables=variables)
    assert (result.passed, result.values) == (True, {0: (1, 6), 1: (1, 6)})


@pytest.mark.shared_state
def test_a_change_to_views_that_cannot_be_copied_fails_the_run(script):
    main = script(VIEWS_BESIDE_A_COUNTER.format(size=4, kind="object"))
    result = vicinal.run(PAIR, main.agent, lockstep=True, plot=False, out=False)
    assert (result.passed, [x.name for x in result.notices]) == (False, ["shared-state"])


def test_agents_in_one_process_have_their_own_columns_of_a_matrix(script):
    main = script("""
        columns = list(np.zeros((2, 2)).T)
        def agent(config):
            columns[0] += 1
            yield Say()
            return columns[0][0]
    """)
    result = vicinal.run(PAIR, main.agent, lockstep=True, plot=False, out=False)
    assert (result.passed, result.values) == (True, {0: 1, 1: 1})


def test_a_bound_object_keeps_its_views(script):
    script(SETTINGS + "step = model.step")
    assert copy_of("step")() == [2, 2, 1]


def test_a_copy_draws_from_the_global_generators_of_its_process(script):
    main = script("""
        import random
        held = np.random.mtrand._rand, random._inst, np.random.get_bit_generator()
        def f(): return held
    """)
    assert copy_of("f")() == main.f()


@pytest.mark.processes
@in_processes
def test_agents_draw_different_noise_from_a_distribution_of_scipy(script):
    pytest.importorskip("scipy")
    main = script("from scipy import stats\nnoise = stats.laplace()" + AGENT.format("noise.rvs()"))
    values = vicinal.run(PAIR, main.agent, plot=False).values
    assert values[0] != values[1]


@pytest.mark.processes
@in_processes
@pytest.mark.parametrize("start", ["fork", "spawn"])
def test_processes_work_in_the_callers_folder_whose_files_hide_no_library(script, monkeypatch, start):
    monkeypatch.setenv("VICINAL_START", start)
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(["", ".", os.environ.get("PYTHONPATH", "")]))
    monkeypatch.setattr("sys.path", [os.path.abspath(entry) for entry in sys.path if entry])
    main = script("""
        from pathlib import Path
        def agent(config):
            import wave
            yield Say()
            Path(f"{config.agent}.log").write_text(wave.__name__)
            return Path("data.txt").read_text()
    """)
    Path("data.txt").write_text("3")
    Path("wave.py").write_text("raise ImportError")
    assert vicinal.run(PAIR, main.agent, plot=False).values == {0: "3", 1: "3"}
    assert Path("1.log").read_text() == "wave"
