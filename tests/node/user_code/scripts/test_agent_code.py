"""Test which of the user's code and variables are watched, copied and compared for other processes."""

import hashlib
import threading
from pathlib import Path

import pytest

from tests.runner.user_module import user_module as user_module
from vicinal._caller.scenario_code import (
    copy_agent_code,
    digest_agent_variables,
    list_scenario_agent_code,
)
from vicinal._studies.sweep.planning.grid_functions import NamedGrid
from vicinal._studies.sweep.running.worker_code import DIFFERENCES_KEY, WorkerCode
from vicinal.errors import UserError
from vicinal.interface import plugins
from vicinal.node._user_code.modules.edited_files import list_module_digests, warn_of_edits
from vicinal.node._user_code.scripts.copying import copy_script_code
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

PAIR = [("a", "b")]
MIX = """
SCALE = [1]
def mix(config):
    yield Say(SCALE[0])
def answer(inputs):
    return 1
async def wait(node):
    pass
def holds(net):
    return True
"""
HOME = """
class Home:
    separable, curvature = True, (1.0, 1.0)
    def value(self, x): return float((x - x * x / 2).sum())
    def gradient(self, x): return 1 - x
"""
GIFT = """
from vicinal.mechanisms import DirectMechanism
class Gift(DirectMechanism[float]):
    amount: float = 1.0
    def protocol(self, agent, own, routes): yield Say(self.amount)
    def utility(self, own, allocation): return own
"""


def test_the_agents_code_includes_utilities_but_not_the_expected_answer(user_module):
    module = user_module(MIX + HOME)
    name = module.__name__
    protocol = scenario_from_arguments(PAIR, agent=module.mix, expected=f"{name}:answer")
    assert list_scenario_agent_code(protocol) == [f"{name}:mix"]
    utilities = {"family": "custom", "class": f"{name}:Home", "agents": {"a": {}, "b": {}}}
    homes = scenario_from_arguments(PAIR, agent="summary", capacities=1, overrides={"utilities": utilities})
    assert list_scenario_agent_code(homes) == [f"{name}:Home"]


def test_a_worker_names_a_changed_variable_in_each_of_its_runs(user_module):
    changed, unchanged = user_module(MIX), user_module(MIX)
    variants = [scenario_from_arguments(PAIR, agent=module.mix) for module in (changed, unchanged)]
    changed.SCALE = unchanged.SCALE = threading.Lock()  # which cannot be sent
    code = WorkerCode.from_scenarios([*variants, load_scenario("star-9")], copies_script=False)
    changed.SCALE = [2]
    for _ in range(2):
        with code.prepare_run() as entries:
            assert entries == {DIFFERENCES_KEY: [f"{changed.__name__}.SCALE"]}
            unchanged.SCALE = [3]  # what a run changes is no difference from the caller


def test_a_workers_copy_of_a_script_has_the_conditions_too(script):
    script(MIX)
    mechanism = {"name": "async", "agent": "__main__:wait", "always": ["__main__:holds"]}
    code = WorkerCode.from_scenarios([scenario_from_arguments(PAIR, agent=mechanism)], copies_script=True)
    assert set(code.script.load()) == {"__main__:wait", "__main__:holds"}


def test_each_run_of_a_scripts_class_gets_new_plugins(script):
    loaded = scenario_from_arguments(PAIR, agent=script(GIFT).Gift, private={"a": 1.0, "b": 2.0})
    code = WorkerCode.for_this_process([loaded], pytest.fail)

    def load_plugins():
        return [plugins.load_mechanism("__main__:Gift"), plugins.environment(loaded.environment.kind)]

    instances = load_plugins()
    with code.prepare_run():
        instances += load_plugins()
    instances += load_plugins()
    assert len(set(map(id, instances))) == 6


def test_agents_get_a_scripts_class(script):
    main = script(GIFT + "    measures = ('gifts',)\n    name = 'gift'\n    wishes = [1]")
    loaded = scenario_from_arguments(PAIR, agent=main.Gift, private={"a": 1.0, "b": 2.0})
    assert set(copy_agent_code(loaded).load()) == {"__main__:Gift"}


def test_a_copy_lists_the_modules_that_it_imports_and_their_digests(script, user_module):
    modules = [user_module(MIX), user_module(MIX)]
    whole, part = (module.__name__ for module in modules)
    script(f"import {whole}\nfrom {part} import mix\ndef f(): return {whole}, mix")
    loaded = scenario_from_arguments(PAIR, agent=(own := user_module(MIX)).mix)
    digest = hashlib.sha256(Path(own.__file__).read_bytes()).hexdigest()
    for copy, expected in ((None, [own]), (copy_script_code(["__main__:f"]), [own, *modules])):
        protocol = "vicinal.interface.registry:protocol_of"
        found = list_module_digests(loaded._bundle, loaded.path.parent, protocol, copy)
        assert found == {module.__name__: (module.__file__, digest) for module in expected}


def test_an_edit_during_a_run_matters_only_for_files_that_may_still_be_read(user_module):
    module = user_module(MIX + "def later():\n    import imported_later")
    Path("imported_later.py").touch()
    notices = []
    with warn_of_edits(scenario_from_arguments(PAIR, agent=module.mix)._bundle, notices.append):
        for file in (module.__file__, "imported_later.py"):
            Path(file).write_text("# edited")
    assert ["imported_later.py" in notice for notice in notices] == [True]


@pytest.mark.parametrize(
    ("top", "reason"),
    [
        ("import __main__ as thing", "script itself"),
        ("import typing\nthing = typing.NewType('thing', int)", "only be imported"),
        ("thing = [bytes(k) for k in (70_000, 70_001, 70_002)]", "exceed"),
        ("thing = [BIDS]", "private inputs"),
    ],
)
def test_only_the_variable_that_cannot_be_copied_is_named(script, monkeypatch, top, reason):
    monkeypatch.setattr("vicinal.node._user_code.scripts.pickler.MAX_COPY_BYTES", 200_000)
    main = script(f"BIDS = [1]\nfine = [2]\n{top}\ndef g(): return thing\ndef f(): return g(), fine")
    with pytest.raises(UserError, match=f"^thing cannot be copied.*{reason}"):
        copy_script_code(["__main__:f"], input_tables=[main.BIDS])


def test_the_path_of_a_table_of_inputs_may_be_copied(script):
    main = script("PATH = 'bids.csv'\ndef f(): return PATH")
    assert (
        copy_script_code(["__main__:f"], input_tables=[main.PATH, None]).load()["__main__:f"]() == "bids.csv"
    )
    assert copy_script_code(["json:loads"]) is None


def test_a_modules_cached_function_is_imported_with_its_cache(script, user_module):
    module = user_module("import functools\n@functools.cache\ndef table(): return 1")
    script(f"from {module.__name__} import table\ndef f(): return table")
    assert copy_script_code(["__main__:f"]).load()["__main__:f"]() is module.table


def test_a_cached_closure_of_a_module_is_copied(script, user_module):
    module = user_module("import functools\ndef make(k): return functools.cache(lambda: k)")
    script(f"import {module.__name__}\nf = {module.__name__}.make(3)")
    assert copy_script_code(["__main__:f"]).load()["__main__:f"]() == 3


def test_a_parameter_that_the_agents_get_from_the_scenario_is_not_compared(user_module):
    gift = user_module(GIFT).Gift
    variables = digest_agent_variables(
        scenario_from_arguments(PAIR, agent=gift, private={"a": 1.0, "b": 2.0})
    )
    gift.amount = 5.0
    assert variables.list_differences() == []


def test_a_class_that_a_notebook_has_redefined_replaces_the_old_one_in_a_grid(script):
    for _ in range(2):
        gift = script(GIFT).Gift
        (path,) = NamedGrid({"mechanism.name": [gift]}).values["mechanism.name"]
        assert type(plugins.load_mechanism(path)) is gift


def test_the_agents_code_includes_the_classes_that_a_mechanism_declares(user_module):
    module = user_module(HOME + GIFT + "    def classes(self, spec): return {'home': __name__ + ':Home'}")
    loaded = scenario_from_arguments(PAIR, agent=module.Gift, private={"a": 1.0, "b": 2.0})
    assert list_scenario_agent_code(loaded) == [f"{module.__name__}:{name}" for name in ("Gift", "Home")]
