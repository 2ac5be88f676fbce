"""Kept arrays on every system, with the installed package and real processes."""

PROTOCOL = """
from vicinal.mechanisms import Say

def add_first_entry(config):
    rows = config.private
    rows += sum((yield Say(rows[0])).messages.values())
    return rows
"""
# The arrays are large enough to be mapped, which would keep Windows from moving or deleting their files.
PROGRAM = """
import gc, os, shutil, tempfile
import numpy as np, vicinal
from shards import add_first_entry

rows = np.arange(300_000, dtype=np.float32)
np.save("b.npy", rows + 5)
problem = {"agent": add_first_entry, "private": {"a": rows, "b": {"array_file": "b.npy"}}}
for lockstep in (False, True):
    if lockstep:
        tempfile.tempdir = tempfile.mkdtemp(dir=os.getcwd())
    vicinal.run([("a", "b")], **problem, lockstep=lockstep, plot=False, out="run")
    os.rename("run", "moved")
    values = vicinal.open_run("moved").values
    shutil.rmtree("moved")
    print(values["a"].dtype, np.array_equal(values["a"], rows + 5))
os.remove("b.npy")
gc.collect()
print(os.listdir(tempfile.tempdir))
"""


def test_arrays_reach_the_agents_and_return_and_leave_no_file_open(user):
    (user.folder / "shards.py").write_text(PROTOCOL)
    (user.folder / "program.py").write_text(PROGRAM)
    assert user.run("python", "program.py").out.splitlines() == ["float32 True", "float32 True", "[]"]
