"""Settings shared by all tests."""

import contextlib
import copy
import functools
import gc
import os
import signal
import sys
from collections import Counter

import pytest
from hypothesis import HealthCheck, settings

from tests.compiling import pytest_collection  # noqa: F401 (a hook)
from tests.harness.fixtures import process_network, virtual_network  # noqa: F401 (fixtures)
from tests.parts import pytest_itemcollected, pytest_pycollect_makeitem  # noqa: F401 (hooks)

# Make the output independent of the user's colour and terminal size settings.
os.environ.pop("JPY_PARENT_PID", None)  # or tests that a notebook starts would draw no progress
for name in ("FORCE_COLOR", "NO_COLOR", "TTY_COMPATIBLE", "TTY_INTERACTIVE", "COLUMNS", "LINES"):
    os.environ.pop(name, None)

# Re-enable SIGINT. A shell's background jobs ignore it, and the commands under test would inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# nohup ignores SIGHUP. A handler that does nothing has the same effect here, but commands do not inherit it.
if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda number, frame: None)

# Use the same garbage collection threshold as the agent processes.
gc.set_threshold(20_000)

# Limit OpenBLAS to one thread. Tests run in parallel, so idle threads in subprocesses would waste CPU time.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")

# Disable Hypothesis deadlines, because shared machines stall at random; the test timeout still catches hangs.
# Use the same examples in every run, so that results are reproducible. To search for new counterexamples,
# run: pytest --hypothesis-profile=search
BY_THE_CLOCK = [HealthCheck.too_slow]
settings.register_profile("laws", derandomize=True, deadline=None, suppress_health_check=BY_THE_CLOCK)
settings.register_profile("search", settings.get_profile("laws"), derandomize=False, max_examples=500)
settings.load_profile("laws")

# The largest number of tests in a file that counts as short. Longer files start early enough in any case.
SHORT_FILE = 5


@pytest.fixture(scope="session", autouse=True)
def outside_the_checkout(tmp_path_factory: pytest.TempPathFactory):
    """Work in an empty folder, so that runs and sweeps without ``out`` leave nothing in the checkout."""
    with contextlib.chdir(tmp_path_factory.mktemp("cwd")):
        yield


@pytest.fixture(scope="session", autouse=True)
def share_the_command_line_parser():
    """Build the parser of ``vicinal`` once, since that takes longer than most commands under test.

    The parser holds the functions of the commands. After replacing one, use ``_build_parser.__wrapped__``.
    """
    from vicinal._cli import entry_point

    build = entry_point._build_parser

    @functools.cache
    def build_once():
        parser = build()
        parse = parser.parse_args

        def parse_with_own_defaults(*arguments):
            parsed = parse(*arguments)
            vars(parsed).update({key: copy.copy(x) for key, x in vars(parsed).items() if type(x) is list})
            return parsed

        parser.parse_args = parse_with_own_defaults
        return parser

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(entry_point, "_build_parser", build_once)
        yield


@pytest.fixture(scope="session", autouse=True)
def detect_the_memory_once():
    """Read the machine's limits once, instead of several times for each scenario that a test loads."""
    from vicinal._base.system import memory

    find = memory._find_cgroup_limits
    find_once = functools.cache(lambda swap, *folders: find(swap))  # some tests replace the folders
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(memory, "_read_size_table", functools.cache(memory._read_size_table))
        patch.setattr(memory, "_find_cgroup_limits", lambda swap: find_once(swap, memory.PROC, memory.CGROUP))
        yield


@pytest.fixture(scope="module", autouse=True)
def forget_temporary_modules(tmp_path_factory: pytest.TempPathFactory):
    """Forget what a file's tests imported from temporary folders, so that other files can use these names."""
    known = set(sys.modules)
    yield
    temporary = str(tmp_path_factory.getbasetemp())
    sys.path[:] = [folder for folder in sys.path if not str(folder).startswith(temporary)]
    for folder in [folder for folder in sys.path_importer_cache if folder.startswith(temporary)]:
        del sys.path_importer_cache[folder]  # loading a user's module visits every entry
    for name in sys.modules.keys() - known:
        if str(getattr(sys.modules[name], "__dict__", {}).get("__file__")).startswith(temporary):
            del sys.modules[name]


@pytest.fixture(scope="module", autouse=True)
def freeze_the_objects_of_earlier_files():
    """Exclude what earlier files have imported and cached from garbage collection, which speeds it up."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> int:
    """Use one more worker than there are CPUs if extended tests run, because many wait for subprocesses.

    In the core, that worker would cost a further collection and gain little.
    """
    return (os.cpu_count() or 1) + (not config.getoption("markexpr").startswith("not extended"))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Order the files of a parallel run so that the workers finish together.

    Files with many tests come early, as in xdist's own order. But a short file that starts processes can take
    a minute, so it comes first.
    """
    if not hasattr(config, "workerinput"):
        return
    sizes = Counter(item.path for item in items)
    with_processes = {item.path for item in items if item.get_closest_marker("processes")}
    first = {path for path in with_processes if sizes[path] <= SHORT_FILE}
    items.sort(key=lambda item: (item.path not in first, -sizes[item.path], item.path))


def pytest_collection_finish() -> None:
    """Exclude the collected tests and their imports from garbage collection, which speeds it up."""
    gc.collect()
    gc.freeze()
