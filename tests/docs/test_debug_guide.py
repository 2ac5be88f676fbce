"""Type the debugger's session of the guide into pdb. test_code_blocks.py runs the guide's other blocks."""

import shlex
import subprocess
import sys

import pytest

from tests.docs.blocks import DOCS, blocks

PROMPT = "(Pdb) "


@pytest.mark.extended("starts Python under a debugger")
@pytest.mark.processes
def test_the_session_with_pdb_prints_what_the_guide_shows(tmp_path):
    guide = blocks(DOCS / "guides/debug.md")
    (module,) = (block for block in guide if block.file == "smooth.py")
    (session,) = (block for block in guide if PROMPT in block.text)
    (tmp_path / module.file).write_text(module.text)
    command, *lines = session.text.splitlines()
    typed = [line.removeprefix(PROMPT) for line in lines if line.startswith(PROMPT)]
    done = subprocess.run(
        [sys.executable, *shlex.split(command.removeprefix("$ python"))],
        input="\n".join([*typed, "quit"]),
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=True,
    )
    shown = [line for line in lines if not line.startswith(PROMPT)]
    assert shown
    assert done.stderr == "", "`quit` inside an agent is no failure"
    for line in shown:
        assert f"{line}\n" in done.stdout
