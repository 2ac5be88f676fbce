"""Test that a failed write leaves no empty or partial file. A limit on file sizes simulates a full disk."""

import json
import subprocess
import sys

import numpy as np
import pytest

from vicinal._results.record.run_files.directory import write_json

PROGRAM = """
import resource, sys, vicinal
from vicinal._cli.entry_point import main
from vicinal.errors import UserError

sys.dont_write_bytecode = True  # the limit would truncate Python's own cache files
usual = resource.getrlimit(resource.RLIMIT_FSIZE)
fill = lambda *_: resource.setrlimit(resource.RLIMIT_FSIZE, (100, usual[1]))
for mode in ("lockstep", "virtual"):
    resource.setrlimit(resource.RLIMIT_FSIZE, usual)
    result = vicinal.run("ring-12", out=mode, watch=fill, plot=False, **{mode: True})
    print(mode, result.verdict, *result.notices)
try:
    result.to_csv("earlier.csv")
except UserError as error:
    print(error)
sys.exit(main(["new", "new.toml"]))
"""


@pytest.mark.extended("starts another program")
def test_a_run_on_a_full_disk_is_judged_and_leaves_only_complete_files(tmp_path):
    (tmp_path / "earlier.csv").write_text("kept")
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 2, done.stderr
    assert "new.toml: File too large" in done.stderr
    *runs, export = done.stdout.splitlines()
    for mode, line in zip(("lockstep", "virtual"), runs, strict=True):
        assert line.startswith(f"{mode} kept the record is incomplete")
        assert f"the result could not be saved: [Errno 27] File too large: '{mode}/meta.json'" in line
        left = {path.name for path in (tmp_path / mode).rglob("*") if path.is_file()}
        clock = {"virtual-clock.json"} if mode == "virtual" else set()
        assert left == {".gitignore", "meta.json", "resolved.json", "scenario.toml", *clock}
    assert json.loads((tmp_path / "virtual/virtual-clock.json").read_text())
    assert export.startswith("earlier.csv: cannot be written")
    assert (tmp_path / "earlier.csv").read_text() == "kept"
    assert {path.name for path in tmp_path.iterdir()} == {"earlier.csv", "lockstep", "virtual"}


@pytest.mark.parametrize("text", ["plain", "NaN", "M\u00fcller", "\ud800"])
def test_json_files_keep_every_bit_and_character(tmp_path, text):
    numbers = np.frombuffer(np.random.default_rng(0).bytes(16000))
    data = {text: [*numbers[np.isfinite(numbers)], -0.0, 5e-324, 1e22, 3.0, 2**80], 7: (None, True)}
    write_json(tmp_path / "a.json", data)
    assert json.dumps(json.loads((tmp_path / "a.json").read_text("ascii"))) == json.dumps(data)
    with pytest.raises(ValueError, match="Out of range"):
        write_json(tmp_path / "b.json", {text: -np.inf})
