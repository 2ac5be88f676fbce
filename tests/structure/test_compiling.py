"""Test that a worker can compile a test file for the others without running it."""

import sys

from tests.compiling import compile_without_running


def test_a_test_file_is_cached_but_not_run(tmp_path, monkeypatch):
    (tmp_path / "test_unrun.py").write_text("import sys\n\nsys.exit('it ran')\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    compile_without_running("test_unrun")
    assert len(list(tmp_path.glob("__pycache__/test_unrun.*pytest*.pyc"))) == 1
    assert "test_unrun" not in sys.modules
