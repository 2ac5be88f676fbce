"""A library that an installer has put outside site-packages is not examined for variables."""

import importlib
import sys

import pytest

import vicinal

pytestmark = [pytest.mark.shared_state, pytest.mark.vicinal_unchecked]

FILES = {
    "ranks.py": "calls = []\ndef lowest(xs):\n    calls.append(1)\n    return min(xs[: len(calls) + 9])\n",
    "fleet/__init__.py": "",
    "fleet/memory.py": "seen = []\ndef count():\n    seen.append(1)\n    return len(seen)\n",
    "fleet/agents.py": """
import ranks
import vicinal
from fleet import memory

async def uses_library(node):
    return ranks.lowest([3, 1])

async def counts(node):
    return memory.count()

class Counter:
    async def __call__(self, node):
        return memory.count()

def counts_in_rounds(config):
    yield vicinal.Say(memory.count())
""",
}


@pytest.fixture
def agents(tmp_path, monkeypatch):
    for name, text in (FILES | {"all-1.0.dist-info/RECORD": "".join(f"{x},,\n" for x in FILES)}).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    yield importlib.import_module("fleet.agents")
    for name in ("ranks", "fleet", "fleet.memory", "fleet.agents"):
        del sys.modules[name]


def test_the_variables_of_a_library_fail_no_run(agents):
    assert vicinal.Simulation([(0, 1)], agents.uses_library, duration=1).run().results == {0: 1, 1: 1}


@pytest.mark.parametrize("form", ["function", "object", "method"])
def test_the_package_of_the_agents_is_examined_although_it_is_installed(agents, form):
    agent = {"function": agents.counts, "object": agents.Counter(), "method": agents.Counter().__call__}[form]
    with pytest.raises(vicinal.Failure, match=r"fleet\.memory\.seen"):
        vicinal.Simulation([(0, 1)], agent, duration=1).run()


def test_the_installed_package_of_a_function_in_rounds_is_examined(agents):
    result = vicinal.run([(0, 1)], agents.counts_in_rounds, lockstep=True, out=False)
    assert not result.passed
    assert "variables={'fleet.memory.seen': 'own'}" in " ".join(result.report().split())
