"""Find and copy the data that the releases have stored."""

import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).parent
NEWEST = HERE / "719a6b7d"


def name_stored(path):
    """Return a test's id for a stored file or folder."""
    return "-".join(path.relative_to(HERE).parts)


def copy_stored(name, target):
    """Copy a stored folder. The samples spell a leading dot as ``dot-``, so that git keeps such files."""
    shutil.copytree(HERE / name, target, dirs_exist_ok=True)
    for file in list(target.rglob("dot-*")):
        file.rename(file.with_name(file.name.replace("dot-", ".")))
    return target


def run_python(*arguments, folder):
    """Return the output of another Python, which stored code needs because its modules share names."""
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=folder,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=280,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
