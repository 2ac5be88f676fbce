"""Tests that docs/notebook.ipynb runs from start to finish in a separate process."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
NOTEBOOK = json.loads((ROOT / "docs" / "notebook.ipynb").read_text("utf-8"))

# A script that runs the cells with top-level await, as Jupyter does, and checks that images are PNG files.
RUN = """
import ast, asyncio, json, pathlib, sys, types

def image(path, width):
    assert pathlib.Path(path).read_bytes().startswith(b"\\x89PNG"), path
    print("image", pathlib.Path(path).name)

display = types.ModuleType("IPython.display")
display.Image = image
display.HTML = lambda text: print("page with messages:", "&quot;send&quot;,[" in text.replace(" ", ""))
ipython = types.ModuleType("IPython")
ipython.version_info = (9, 0)  # which matplotlib asks for
sys.modules["IPython"], sys.modules["IPython.display"] = ipython, display

async def main():
    names = {}
    for cell in json.load(sys.stdin):
        code = compile(cell, "cell", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
        made = eval(code, names)
        if made is not None:
            await made
    assert names["star"].passed and names["slow"].passed
    assert names["slow"].play_rounds > names["star"].play_rounds
    for agent, (price,) in names["star"].prices.items():
        assert abs(names["prices"][agent] - price) <= names["star"].tolerance * price

asyncio.run(main())
"""


@pytest.mark.extended("starts another program")
def test_the_notebook_runs(tmp_path: Path) -> None:
    cells = ["".join(cell["source"]) for cell in NOTEBOOK["cells"] if cell["cell_type"] == "code"]
    done = subprocess.run(
        [sys.executable, "-W", "error", "-c", RUN],
        input=json.dumps(cells),
        capture_output=True,
        text=True,
        timeout=100,
        cwd=tmp_path,
        env={**os.environ, "TMPDIR": str(tmp_path), "PYTHONPATH": str(ROOT)},
    )
    assert done.returncode == 0, done.stderr
    assert "image compared.png" in done.stdout
    assert "image graph.png" in done.stdout
    assert "page with messages: True" in done.stdout
    assert "sum of taxes" in done.stdout


def test_the_notebook_is_kept_without_outputs() -> None:
    code = [cell for cell in NOTEBOOK["cells"] if cell["cell_type"] == "code"]
    assert code
    assert all(not cell["outputs"] and cell["execution_count"] is None for cell in code)


def test_the_notebook_names_no_private_module() -> None:
    assert "._" not in json.dumps(NOTEBOOK)
