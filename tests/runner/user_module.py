"""A fixture that writes and imports a user's module, which the agents' processes can import too."""

import importlib
import itertools
import sys
import textwrap

import pytest

HEADER = "import numpy as np\nfrom vicinal.mechanisms import Say\n"
# Python caches imported modules, so each test needs a unique module name.
_NUMBERS = itertools.count()


@pytest.fixture
def user_module(tmp_path, monkeypatch):
    """Return a function from source text to its imported module. The test runs in the module's folder."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    names = []

    def write(source):
        names.append(f"algs{next(_NUMBERS)}")
        (tmp_path / f"{names[-1]}.py").write_text(HEADER + textwrap.dedent(source))
        importlib.invalidate_caches()
        return importlib.import_module(names[-1])

    yield write
    for name in names:
        sys.modules.pop(name, None)
