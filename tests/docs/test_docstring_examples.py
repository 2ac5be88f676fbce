"""Run the examples in the docstrings of the functions and classes that most users call."""

import doctest
import inspect
import pkgutil
import re
import sys
import textwrap

import pytest

IN_ONE_PROCESS = [
    "vicinal.run",
    "vicinal.open_run",
    "vicinal.plot",
    "vicinal.sweep",
    "vicinal.find_equilibria",
    "vicinal.mechanisms.Say",
    "vicinal.mechanisms.AgentConfig",
    "vicinal.mechanisms.DirectMechanism",
    "vicinal.agents.explore",
    "vicinal.agents.Simulation",
]
IN_PROCESSES = ["vicinal.agents.launch", "vicinal.runner.testing.assert_same_in_all_modes"]
# A fenced block whose first line names a file is a module that the reader saves.
MODULE = re.compile(r"```python\n( *# (\w+)\.py\n.*?) *```", re.DOTALL)


@pytest.mark.further_cases(core=["vicinal.mechanisms.DirectMechanism"])
@pytest.mark.parametrize(
    "name",
    [
        *IN_ONE_PROCESS,
        *(pytest.param(name, marks=[pytest.mark.broker, pytest.mark.processes]) for name in IN_PROCESSES),
    ],
)
def test_the_example_of_a_docstring_prints_what_it_shows(name, tmp_path, monkeypatch):
    docstring = inspect.getdoc(pkgutil.resolve_name(name))
    for code, module in MODULE.findall(docstring):
        (tmp_path / f"{module}.py").write_text(textwrap.dedent(code), "utf-8")
        monkeypatch.delitem(sys.modules, module, raising=False)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    # The example runs as the main script, in which vicinal looks up its functions and classes.
    script = type(sys)("__main__")
    monkeypatch.setitem(sys.modules, "__main__", script)
    examples = doctest.DocTestParser().get_doctest(docstring, {}, name, None, 0)
    examples.globs = vars(script)

    report = []
    failed, attempted = doctest.DocTestRunner(verbose=False).run(examples, out=report.append)

    assert attempted > 0
    assert not failed, "".join(report)
