import importlib

import numpy as np

from tests.runner.arrays import agents

PAIR = [("a", "b")]
LARGE = 300_000  # entries of float32, enough for a mapped file and for a report above 1 MiB


def import_agents():
    """Return the copy of ``agents`` that is the user's package in the current test."""
    return importlib.import_module("arrays")


def pair_problem(size=LARGE, **rules):
    rng = np.random.default_rng(0)
    a, b, offset = rng.standard_normal((3, size), dtype=np.float32)
    return {"private": {"a": {"rows": a}, "b": {"rows": b}}, "rules": {"offset": offset, **rules}}


def assert_answer(values, problem):
    for agent, answer in agents.answer_for_a_pair(problem["private"], problem["rules"]).items():
        np.testing.assert_array_equal(values[agent], answer, strict=True)


def write_scenario(folder, problem, more=""):
    for agent, private in problem["private"].items():
        np.savez(folder / f"{agent}.npz", **private)
    np.save(folder / "offset.npy", problem["rules"]["offset"])
    (folder / "pair.toml").write_text(f"""{more}
topology.edges = [["a", "b"]]
environment.values.a = {{ array_file = "a.npz" }}
environment.values.b = {{ array_file = "b.npz" }}
record.plot = false

[mechanism]
agent = "arrays:add_neighbours"
rules.offset = {{ array_file = "offset.npy" }}
""")
    return folder / "pair.toml"
