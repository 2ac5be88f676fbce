"""What a reader does with a page, an example or a docstring.

Each function runs in a process of its own and in an empty folder (see reader.py), so it restores nothing.
"""

import doctest
import importlib
import inspect
import logging
import logging.handlers
import pkgutil
import re
import shutil
import sys
import textwrap
from pathlib import Path
from types import ModuleType

from pytest import MonkeyPatch  # noqa: PT013 (the reader's process forgets the module)

from tests.docs.blocks import ROOT, blocks
from tests.docs.sandbox import Sandbox
from vicinal._cli import entry_point

# The warnings that a page may give without showing them: a part of the text -> the reason.
UNSHOWN_WARNINGS = {
    "finished, not checked": "it is the verdict of a compared mechanism that has no check",
    "the images will have Python": "it depends on the reader's Python",
    "all_agree: needs --virtual": "the guide explains that only a simulation checks `always`",
    " periods of 15 min, from ": "every run on meter files says how it has read them",
    "holds the agents' messages": "every saved page of a trace says so, and the guide does under its limits",
}
# A fenced block of a docstring whose first line names a file is a module that the reader saves.
_MODULE = re.compile(r"```python\n( *# (\w+)\.py\n.*?) *```", re.DOTALL)


def import_common_modules() -> None:
    """Import what most readings need, so that they share the time for it."""
    for name in ("vicinal.runner.api", "vicinal.agents", "networkx", "pyarrow.parquet", "rich.table"):
        importlib.import_module(name)
    entry_point._build_parser()


def work_through_pages(names: list[str], runs: bool) -> None:
    """Test the blocks of these pages in order, as the cells of one notebook. Each page must show the
    warnings that it gives.

    Args:
        runs: whether shell commands are run or only validated.
    """
    sandbox = Sandbox(Path.cwd(), MonkeyPatch(), runs=runs)
    sandbox.names = _replace_main_module()
    log = logging.handlers.BufferingHandler(sys.maxsize)
    logging.root.addHandler(log)
    for name in names:
        warnings = []
        for block in blocks(ROOT / name):
            sandbox.work_through(block)
            if block.mark == "exits":  # the page has shown that these tests fail
                sandbox.tests = [test for test in sandbox.tests if test not in block.text]
            warnings += re.findall(r"^warning: (.*)", sandbox.said, re.MULTILINE)
        logged = [x.getMessage() for x in log.buffer if (x.name, x.levelno) == ("vicinal", logging.WARNING)]
        log.flush()
        _require_shown(ROOT / name, warnings + logged)
        assert not (runs and any("not checked: " in text for text in logged)), f"{name}: {logged}"
    if sandbox.tests and len(names) == 1:  # the tutorial's pages run their tests themselves
        sandbox._run("python -m pytest -q -p no:cacheprovider " + " ".join(sandbox.tests))
        assert sandbox.code == 0, sandbox.said
        assert " passed" in sandbox.said


def _require_shown(page: Path, warnings: list[str]) -> None:
    shown = " ".join(page.read_text("utf-8").split())
    unshown = {text for text in warnings if text[:30] not in shown}
    unexcused = [text for text in sorted(unshown) if not any(part in text for part in UNSHOWN_WARNINGS)]
    assert not unexcused, f"{page.name} does not show {unexcused}"


def run_in_copy(folder: str, commands: list[str]) -> None:
    """Run commands in a copy of a folder. Each must succeed."""
    sandbox = Sandbox(shutil.copytree(folder, Path.cwd() / "example"), MonkeyPatch(), runs=True)
    for command in commands:
        sandbox._run(command)
        assert sandbox.code == 0, f"{command}\n{sandbox.said}"


def run_docstring_example(name: str) -> None:
    """Run the example in the docstring of this function, class or module, and compare its output."""
    docstring = inspect.getdoc(pkgutil.resolve_name(name))
    for code, module in _MODULE.findall(docstring):
        Path(f"{module}.py").write_text(textwrap.dedent(code), "utf-8")
    sys.path.insert(0, str(Path.cwd()))
    examples = doctest.DocTestParser().get_doctest(docstring, {}, name, None, 0)
    examples.globs = _replace_main_module()
    failed, attempted = doctest.DocTestRunner(verbose=False).run(examples)
    assert attempted > 0
    assert not failed


def _replace_main_module() -> dict[str, object]:
    """Return the variables of a new ``__main__``, in which vicinal looks up the reader's functions."""
    sys.modules["__main__"] = ModuleType("__main__")
    return vars(sys.modules["__main__"])
