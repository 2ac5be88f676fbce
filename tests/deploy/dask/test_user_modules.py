"""Test that Dask workers run the user's code as the calling program has it, with one hash seed."""

import contextlib
import json
import shlex
import subprocess
import sys
from functools import partial
from pathlib import Path
from types import ModuleType

import networkx as nx
import pyarrow.parquet as pq
import pytest

import vicinal
from tests.docs.blocks import DOCS, blocks
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.processes, pytest.mark.extended("starts real processes")]

AGENT = "def agent(config):\n    yield vicinal.Say(0)\n    return {}\n"
MODULES = {
    "far_steps": "import far_inner\ndef step():\n    return far_inner.STEP\n",
    "far_inner": "STEP = 2\n",
    "far_late": "RATE = 3\n",
    "far_named": "K = 5\n",
    "far_memo": "import functools\n@functools.cache\ndef cached():\n    return 7\n",
    "far_shapes": "import typing, vicinal\n@vicinal.message\nclass Box(typing.NamedTuple):\n    size: int\n",
    "far_measures": "SCALE = 1\ndef total(run):\n    return {'total': SCALE * sum(run.values.values())}\n",
    "far_model": "import vicinal\nFACTOR = 1\n" + AGENT.format("FACTOR"),
    "far_failing": "def fail():\n    raise ValueError('on purpose')\n",
}
sweep = partial(vicinal.sweep, [(0, 1)], lockstep=True, out=False, library="pyarrow")


@pytest.fixture
def script(tmp_path, monkeypatch):
    """Return a function that runs a text as the main script, beside modules that the workers lack."""
    project = tmp_path / "project"
    project.mkdir()
    for name, text in MODULES.items():
        (project / f"{name}.py").write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(project)

    def execute(source):
        file = project / "study.py"
        file.write_text(f"import importlib, vicinal\n{source}")
        module = ModuleType("__main__")
        module.__file__ = str(file)
        monkeypatch.setitem(sys.modules, "__main__", module)
        exec(compile(file.read_text(), file, "exec"), vars(module))
        return module

    yield execute
    for name in [name for name in sys.modules if name.startswith("far_")]:
        del sys.modules[name]


@pytest.fixture
def installed(tmp_path, monkeypatch):
    """Return a folder from which the workers import, but not the calling program."""
    folder = tmp_path / "installed"
    folder.mkdir()
    monkeypatch.setenv("PYTHONPATH", str(folder))
    return folder


def test_workers_get_every_module_that_a_script_reaches_and_no_older_copy(url, script, installed, caplog):
    for folder in (installed, Path.cwd()):
        (folder / "far_inner.py").write_text("STEP = 0\n")
    study = script("""
import far_late, far_measures, far_shapes, far_steps
from far_memo import cached
def agent(config):
    import far_late
    yield vicinal.Say(0)
    named = importlib.import_module("far_named")
    return far_steps.step() * far_late.RATE * named.K * cached() * config.private.size
def boxes(graph):
    return dict.fromkeys(graph, far_shapes.Box(11))
""")
    table = sweep(study.agent, private=study.boxes, metrics=study.far_measures.total, workers=url)
    (row,) = table.to_pylist()
    assert (row["error"], row["mean"], row["total"]) == (None, 2 * 3 * 5 * 7 * 11, 2 * row["mean"])
    assert "another value" not in caplog.text  # although the worker had not imported far_late


def test_a_seed_in_a_module_does_not_make_the_rows_repeat(url, script):
    Path("project/far_seeded.py").write_text(
        "import random\nrandom.seed(1)\ndraw = lambda: random.random()\n"
    )
    study = script("import far_seeded\n" + AGENT.format("far_seeded.draw()"))
    first, again = (
        vicinal.sweep([(0, 1)], study.agent, seeds=4, lockstep=True, out=False, workers=url) for _ in range(2)
    )
    assert len(set(first["mean"])) == 4
    assert list(again["mean"]) == list(first["mean"])


def test_an_error_names_the_users_file_and_not_its_copy(url, script):
    study = script("import far_failing\n" + AGENT.format("far_failing.fail()"))
    assert study.far_failing.__file__ in sweep(study.agent, workers=url)["error"][0].as_py()


def test_a_workers_equal_copy_keeps_the_data_beside_it(url, script, installed):
    source = "from pathlib import Path\nDATA = int(Path(__file__).with_suffix('.txt').read_text())\n"
    for folder in (installed, Path("project")):
        (folder / "far_data.py").write_text(source)
        (folder / "far_data.txt").write_text("13")
        (folder / "far_other.py").write_text(f"# another version in {folder}\n")
    study = script(
        "import far_data, far_other\n" + AGENT.format("far_data.DATA + 0 * len(far_other.__name__)")
    )
    assert sweep(study.agent, workers=url)["mean"].to_pylist() == [13]


EDITABLE_INSTALL = """
import importlib.util, sys
class Finder:
    def find_spec(name, path=None, target=None):
        return importlib.util.spec_from_file_location(name, {!r}) if name == "far_lab" else None
sys.meta_path.append(Finder)
"""


@pytest.mark.parametrize(("edit", "mean"), [("", 3), ("DATA = -1\n", 0)], ids=["equal", "older"])
def test_an_editable_install_wins_if_it_is_equal(url, script, installed, tmp_path, edit, mean):
    source = "from pathlib import Path\nDATA = len(list(Path(__file__).parent.glob('*.txt')))\n"
    own = tmp_path / "checkout" / "src"  # its name need not be that of the package
    for folder, text in ((own, source + edit), (Path("project/far_lab"), source)):
        folder.mkdir(parents=True)
        (folder / "__init__.py").write_text(text)
    for k in range(3):
        (own / f"{k}.txt").touch()
    (installed / "sitecustomize.py").write_text(EDITABLE_INSTALL.format(str(own / "__init__.py")))
    study = script("import far_lab\n" + AGENT.format("far_lab.DATA"))
    assert sweep(study.agent, workers=url)["mean"].to_pylist() == [mean]


@pytest.mark.parametrize("own_data", [None, "1"], ids=["missing", "stale"])
def test_an_editable_install_does_not_hide_data_that_were_sent(url, script, installed, tmp_path, own_data):
    source = "from pathlib import Path\nDATA = int(Path(__file__).with_name('gain.txt').read_text())\n"
    own = tmp_path / "checkout" / "src"
    for folder, data in ((own, own_data), (Path("project/far_lab"), "13")):
        folder.mkdir(parents=True)
        (folder / "__init__.py").write_text(source)
        if data is not None:
            (folder / "gain.txt").write_text(data)
    (installed / "sitecustomize.py").write_text(EDITABLE_INSTALL.format(str(own / "__init__.py")))
    study = script("import far_lab\n" + AGENT.format("far_lab.DATA"))
    with contextlib.chdir("project"):
        table = sweep(study.agent, workers=url, overrides={"include": ["far_lab/gain.txt"]})
    assert table["mean"].to_pylist() == [13]


def test_an_agent_on_a_worker_that_misses_a_relative_file_gets_advice_on_include(url, script, caplog):
    Path("project/gain.txt").write_text("4")
    study = script("from pathlib import Path\n" + AGENT.format("int(Path('gain.txt').read_text())"))
    with contextlib.chdir("project"):
        assert sweep(study.agent, workers=url)["kept"].to_pylist() == [False]
        assert "in the scenario's `include`" in caplog.text
        table = sweep(study.agent, workers=url, overrides={"include": ["gain.txt"]})
    assert table["mean"].to_pylist() == [4]


def test_workers_get_what_the_script_has_set_but_keep_their_own_paths(url, script, caplog):
    Path("project/far_place.py").write_text("from pathlib import Path\nHERE = Path(__file__).parent\nK = 1\n")
    is_own = "far_place.HERE != far_place.Path(config.rules['folder'])"
    study = script("import far_place\nfar_place.K = 3\n" + AGENT.format(f"far_place.K * ({is_own})"))
    table = sweep(study.agent, rules={"folder": str(study.far_place.HERE)}, workers=url)
    assert table["mean"].to_pylist() == [3]
    assert "another value" not in caplog.text


def test_rows_with_an_ignored_difference_do_not_reach_a_later_sweep(url, script, caplog):
    study = script("import far_measures, far_model\nfar_measures.SCALE = 3\n")
    totals = partial(sweep, study.far_model.agent, metrics=study.far_measures.total, out="study")
    # There are more runs than workers, so some run is not the first of its process.
    assert totals(seeds=4, workers=url)["total"].to_pylist() == [2] * 4
    assert caplog.text.count("far_measures.SCALE has another value") == 1
    assert totals(seeds=5)["total"].to_pylist() == [6] * 5


def test_the_notice_on_islands_comes_once(url, script, caplog):
    def pairs(seed):
        return nx.Graph((2 * k, 2 * k + 1) for k in range(seed + 1))

    agent = script("import far_model").far_model.agent
    vicinal.sweep(pairs, agent, seeds=3, lockstep=True, out=False, workers=url)
    assert caplog.text.count("not connected") == 1
    caplog.clear()
    Path("project/s.toml").write_text(
        'topology.edges = [[0, 1], [2, 3]]\nmechanism.agent = "far_model:agent"\n'
    )
    vicinal.sweep("project/s.toml", lockstep=True, out=False, workers=url)
    assert caplog.text.count("not connected") == 1


def test_the_sweep_of_the_manual_runs(url, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    commands = [x for block in blocks(DOCS / "operation/machines.md") for x in block.text.splitlines()]
    (command,) = [x for x in commands if x.startswith("vicinal sweep") and "--workers" in x]
    assert main([url if x.startswith("dask://") else x for x in shlex.split(command)[1:]]) == 0
    (table,) = tmp_path.glob("runs/*/sweep.parquet")
    assert set(pq.read_table(table)["kept"].to_pylist()) == {True}


@pytest.fixture
def worker_with_nanny(cluster, tmp_path, installed):
    """Add a worker as the manual starts it. Its nanny sets a hash seed, which the other workers lack."""
    address = ["--host", "127.0.0.1", "--dashboard-address", "127.0.0.1:0"]
    options = ["--nthreads", "1", "--local-directory", str(tmp_path / "nanny")]
    command = [sys.executable, "-m", "dask", "worker", cluster.scheduler_address, *address, *options]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as worker:
        try:
            with pytest.importorskip("distributed").Client(cluster, set_as_default=False) as client:
                client.wait_for_workers(len(cluster.workers) + 1)
            yield
        finally:
            worker.terminate()


@pytest.mark.broker
@pytest.mark.usefixtures("script", "worker_with_nanny")
def test_all_agents_of_a_run_have_the_sent_module_and_one_hash_seed(url, installed, monkeypatch, capsys):
    monkeypatch.delenv("PYTHONHASHSEED", raising=False)
    for folder, value in (("project", "hash('name') % 2**31"), (installed, "-1")):
        Path(folder, "far_hash.py").write_text("import vicinal\n" + AGENT.format(value))
    scenario = 'topology.edges = [[0, 1], [1, 2], [2, 3]]\nmechanism.agent = "far_hash:agent"\n'
    Path("project/s.toml").write_text(scenario)
    assert main(["run", "project/s.toml", "--set", "record.plot=false", "--workers", url, "--json"]) == 0
    (shared,) = set(json.loads(capsys.readouterr().out)["values"].values())
    assert shared >= 0


def test_workers_get_the_secrets_that_the_code_of_a_project_reads(script, url):
    Path("lesson/secrets").mkdir(parents=True)
    Path("lesson/secrets/values.json").write_text('{"KEY": "made-up-key"}')
    reader = "import vicinal\nfrom vicinal.node.secret_values import SecretValues\n"
    Path("lesson/far_signer.py").write_text(reader + AGENT.format("len(SecretValues(__file__)['KEY'])"))
    scenario = Path("lesson/scenario.toml")
    scenario.write_text(
        'topology.edges = [[0, 1]]\nmechanism = {agent = "far_signer:agent", expected = 11}\n'
    )
    assert main(["run", str(scenario), "--workers", url]) == 0
    table = vicinal.sweep(scenario, workers=url, lockstep=True, out=False, library="pyarrow")
    assert table["verdict"].to_pylist() == ["kept"]
