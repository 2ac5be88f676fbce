"""Test the handling of Ctrl-C while the command-line modules are still being imported."""

import subprocess
import sys
from types import ModuleType

from vicinal.command import main


class Importing(ModuleType):
    """A fake module that raises KeyboardInterrupt, as if Ctrl-C arrived during its import."""

    def __getattr__(self, name: str) -> object:
        raise KeyboardInterrupt


def test_ctrl_c_during_imports_gives_one_line_and_its_exit_code(monkeypatch, capsys):
    name = "vicinal._cli.entry_point"
    monkeypatch.setitem(sys.modules, name, Importing(name))
    assert main() == 130
    assert capsys.readouterr().err == "vicinal: interrupted\n"


def test_ctrl_c_while_a_dataclass_is_made_has_the_same_exit_code(tmp_path):
    (tmp_path / "argparse.py").write_text("exec('raise KeyboardInterrupt')")
    done = subprocess.run([sys.executable, "-m", "vicinal"], cwd=tmp_path, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (130, "vicinal: interrupted\n")


INTERRUPT_NUMPY = """
import sys
class Finder:
    def find_spec(self, name, path, target=None):
        if name == "numpy.exceptions":  # imported by an extension that can load only once
            sys.meta_path.remove(self)
            raise KeyboardInterrupt
sys.meta_path.insert(0, Finder())
from vicinal.command import main
sys.exit(main())
"""


def test_ctrl_c_while_numpy_is_imported_ends_without_a_traceback():
    command = [sys.executable, "-c", INTERRUPT_NUMPY, "run", "star-9", "--lockstep", "--quiet"]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr) == (130, "vicinal: interrupted\n")
