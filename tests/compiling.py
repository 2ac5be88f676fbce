"""Let the workers of a parallel run share the compiling of the tests.

pytest rewrites the assertions of each test file, and caches the result. In a fresh clone, all workers would
rewrite the same file at the same moment, which takes longer than the rest of their collection.
"""

import contextlib
import importlib.util
from pathlib import Path

import pytest

TESTS = Path(__file__).parent


def compile_without_running(name: str) -> None:
    """Let pytest's import hook compile and cache a module. Without builtins, it stops at its first import."""
    spec = importlib.util.find_spec(name)
    module = importlib.util.module_from_spec(spec)
    module.__builtins__ = {}
    with contextlib.suppress(ImportError, SyntaxError):  # the collection reports a syntax error
        spec.loader.exec_module(module)


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> None:
    """Compile this worker's share of the test files, if it is about to collect them all."""
    worker = getattr(session.config, "workerinput", None)
    if worker is None or session.config.getoption("file_or_dir"):
        return
    files = sorted(path for path in TESTS.rglob("test_*.py") if path.with_name("__init__.py").exists())
    is_ignored = session.config.hook.pytest_ignore_collect
    files = [path for path in files if not is_ignored(collection_path=path, config=session.config)]
    for path in files[int(worker["workerid"].removeprefix("gw")) :: worker["workercount"]]:
        compile_without_running(".".join(path.relative_to(TESTS.parent).with_suffix("").parts))
