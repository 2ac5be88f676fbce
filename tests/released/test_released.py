"""Test that programs written for released versions still run, and that their stored data still opens."""

from __future__ import annotations

import hashlib
import inspect
import json
import pkgutil
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from pydantic import BaseModel

from tests.released.parameters import format_parameters, parse_parameters, read_parameters
from tests.unrendered import skip_rendering
from vicinal._cli.entry_point import main
from vicinal.mechanisms import Environment, Mechanism
from vicinal.runner._sweep.plotting import figure
from vicinal.topologies import load_scenario

HERE = Path(__file__).parent
COMMITS = sorted(path for path in HERE.iterdir() if (path / "program.py").is_file())
RUNS = sorted(path for commit in COMMITS for path in (commit / "runs").iterdir())
NEWEST = HERE / "8b1a1265"
CORE_RUNS = [run for run in RUNS if run.is_relative_to(NEWEST)]
# The releases of version 0.1. Their stored sweeps are of the scenario star-9, in the sweep format 1.
VERSION_0_1 = [HERE / "1993e9b", HERE / "232908d"]
# The release whose modules lack the prefix "vicinal.".
UNPREFIXED = "232908d"


def name_run(path):
    return f"{path.parents[1].name}-{path.name}"


def python(*arguments, folder):
    done = subprocess.run(
        [sys.executable, *arguments], cwd=folder, capture_output=True, text=True, timeout=280
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.extended("takes up to half a minute; the core checks names, signatures and pinned results")
@pytest.mark.parametrize("commit", COMMITS, ids=lambda path: path.name)
def test_a_program_runs_beside_modules_of_the_user_s_own(commit, tmp_path):
    for name in ("runner", "node"):
        (tmp_path / f"{name}.py").write_text("mine = True\n")
    assert "runs" in python("-P", str(commit / "program.py"), folder=tmp_path)


@pytest.mark.extended(only=["unprefixed"])
@pytest.mark.parametrize("is_prefixed", [True, False], ids=["prefixed", "unprefixed"])
def test_every_public_function_and_class_is_found_by_its_old_name(is_prefixed, tmp_path):
    # Importing a name without the prefix installs a hook, which the others must not need.
    commits = [commit for commit in COMMITS if (commit.name != UNPREFIXED) == is_prefixed]
    (tmp_path / "names.txt").write_text("\n".join((commit / "names.txt").read_text() for commit in commits))
    code = """
import importlib, pathlib
missing = []
for name in sorted(set(pathlib.Path("names.txt").read_text().split())):
    module, _, what = name.partition(":")
    try: getattr(importlib.import_module(module), what)
    except (ImportError, AttributeError): missing.append(name)
print(missing)
"""
    assert python("-P", "-c", code, folder=tmp_path).strip() == "[]"


@pytest.mark.extended(but=[name_run(run) for run in CORE_RUNS])
@pytest.mark.parametrize("run", RUNS, ids=name_run)
def test_a_run_s_directory_is_judged_and_drawn(run, tmp_path, capsys, monkeypatch):
    # Several releases have a module of the same name, so forget those of other runs.
    monkeypatch.setattr(sys, "path", [folder for folder in sys.path if str(tmp_path.parent) not in folder])
    for module in run.glob("*.py"):
        sys.modules.pop(module.stem, None)
    directory = shutil.copytree(run, tmp_path / run.name)
    assert main(["check", str(directory), "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["verdict"] == "pass"
    is_rendered = run.is_relative_to(NEWEST) or run.parents[1] in VERSION_0_1
    if not is_rendered:
        skip_rendering(monkeypatch)
    assert main(["plot", str(directory), "--out", str(tmp_path / "figure.png")]) == 0
    assert ((tmp_path / "figure.png").stat().st_size > 10_000) == is_rendered


@pytest.mark.parametrize("run", RUNS, ids=name_run)
def test_released_run_result_reads_back_with_its_stored_numbers(run):
    from vicinal.runner._show.figures.plotted_run import open_runs

    stored = json.loads((run / "result.json").read_text())
    (opened,) = open_runs([run])
    found = opened.result.as_dict()
    # A result's checks are recomputed when it is loaded. A new version may correct or add checks, but must
    # not remove any.
    assert {law["name"] for law in stored.pop("laws", ())} <= {law["name"] for law in found["laws"]}
    assert {key: found[key] for key in stored if key not in ("finished", "errors", "regrets")} == {
        key: value for key, value in stored.items() if key not in ("finished", "errors", "regrets")
    }
    assert opened.result.passed == ("forbidden_notices" not in stored)


def bind_old_calls(target, parameters):
    """Raise TypeError unless ``target`` still accepts the parameters of its released signature. Try only the
    required arguments and then all of them, both by position and by keyword.
    """
    signature, names = inspect.signature(target), [name for name, _, _ in parameters]
    for used in ([p for p in parameters if p[2]], parameters):
        for positional in (("POSITIONAL_ONLY",), ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")):
            bound = signature.bind(
                *[name for name, kind, _ in used if kind in positional],
                **{name: name for name, kind, _ in used if kind not in positional},
            )
            for name, value in bound.arguments.items():
                if name in names and isinstance(value, str) and value != name:
                    raise TypeError(f"the argument {value} now binds to {name}")


def complete_hook_parameters(name, parameters, released):
    """Return the parameters that a released hook needed. If ``lazy_method`` made it, only ``self`` was
    recorded, although calls needed the parameters that the release's base class declares.
    """
    if [parameter for parameter, _, _ in parameters] == ["self"]:
        owner, _, hook = name.rpartition(".")
        for base in (Mechanism, Environment):
            if issubclass(pkgutil.resolve_name(owner), base):
                return released.get(f"vicinal.mechanisms:{base.__name__}.{hook}", parameters)
    return parameters


def read_signatures(release):
    """Return the signatures of a release's definitions, and of the members of its documented classes.

    Some undocumented definitions of versions 0.1 and 0.2 had changed incompatibly by 0.7.0. They are held to
    their parameters in 0.7.0, which ``changed_parameters.txt`` lists. Add nothing to that file.
    """
    changed = read_parameters(HERE / "changed_parameters.txt")
    recorded = read_parameters(release / "parameters.txt")
    signatures = {name: changed.get(name, parameters) for name, parameters in recorded.items()}
    if (release / "signatures.json").exists():
        signatures |= json.loads((release / "signatures.json").read_text())
    return signatures


def find_broken_calls(commit):
    """Return name -> error for each definition of a release that no longer accepts its calls."""
    broken = {}
    released = read_signatures(HERE / commit)
    for name, parameters in released.items():
        try:
            target = pkgutil.resolve_name(name)
            # Some pydantic models were not fully built when the release's signatures were saved, so their
            # saved signatures are empty. Skip those models.
            unbuilt = not parameters and inspect.isclass(target) and issubclass(target, BaseModel)
            if parameters is not None and not unbuilt:
                bind_old_calls(target, complete_hook_parameters(name, parameters, released))
        except (ImportError, AttributeError, TypeError) as error:
            broken[name] = str(error)
    return broken


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.extended(only=[UNPREFIXED])
@pytest.mark.parametrize("commit", [path.name for path in COMMITS])
def test_released_calls_still_bind(commit):
    if commit == UNPREFIXED:  # importing these names installs a hook, which other tests must not see
        code = f"from {__name__} import find_broken_calls; print(find_broken_calls({commit!r}))"
        assert python("-c", code, folder=HERE.parents[1]).strip() == "{}"
    else:
        assert find_broken_calls(commit) == {}


def test_recorded_parameters_keep_their_kinds_and_defaults():
    assert parse_parameters(format_parameters(lambda a, /, b=1, *rest, c, **more: 0)) == [
        ["a", "POSITIONAL_ONLY", True],
        ["b", "POSITIONAL_OR_KEYWORD", False],
        ["c", "KEYWORD_ONLY", True],
    ]


@pytest.mark.parametrize("changed", [lambda a: 0, lambda a, b: 0, lambda b=0, a=0: 0, lambda a, *, b=0: 0])
def test_an_incompatible_signature_is_detected(changed):
    with pytest.raises(TypeError):
        bind_old_calls(changed, [["a", "POSITIONAL_OR_KEYWORD", True], ["b", "POSITIONAL_OR_KEYWORD", False]])


@pytest.fixture(params=VERSION_0_1, ids=lambda path: path.name)
def sweep(request, tmp_path, monkeypatch):
    """Return a temporary copy of a parameter sweep of the scenario star-9, stored by a released version."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(figure, "save_sweep_figure", lambda *arguments: None)
    return shutil.copytree(request.param / "sweep", tmp_path / "sweep")


def resume(directory, scenario, *options):
    """Repeat the command that made a sweep, and return its exit code."""
    plan = json.loads((directory / "sweep.json").read_text())
    grid = [f"--grid={key}={','.join(values)}" for key, values in plan["grid"].items()]
    mode = ["--lockstep"] if plan["mode"] == "lockstep" else []
    seeds = f"--seeds={plan['seeds'][0]}-{plan['seeds'][-1]}"
    return main(["sweep", scenario, *grid, *mode, seeds, "--jobs=1", "--json", *options])


def reworded(title, capacity=9.0):
    """Write a copy of the scenario star-9, with an extra comment and the given title, to the working
    directory.
    """
    text = re.sub(r"(?m)^title = .*", f'title = "{title}"', load_scenario("star-9").text)
    Path("star-9.toml").write_text("# Another comment\n" + text.replace("[9.0]", f"[{capacity}]"))
    return "./star-9.toml"


def test_a_sweep_plays_only_its_missing_runs_with_its_own_defaults(sweep):
    before = (sweep / "cells.jsonl").read_text()
    for last in (3, 4):  # the second pass reads the sweep.json that the first pass upgraded
        assert resume(sweep, "star-9", f"--out={sweep}", f"--seeds=0-{last}") == 0
    after = (sweep / "cells.jsonl").read_text()
    assert after.startswith(before)
    assert after.count("\n") == 10
    for entry in map(json.loads, after.removeprefix(before).splitlines()):
        overrides = ["defaults=1", *map("=".join, entry["cell"])]
        assert entry["row"]["hash"] == load_scenario("star-9", overrides, entry["seed"]).hash


@pytest.mark.extended(but=["232908d"])
def test_a_sweep_is_found_again_after_its_bundled_scenario_is_reworded(sweep):
    plan = json.loads((sweep / "sweep.json").read_text())
    named = {key: plan[key] for key in ("version", "scenario", "modules", "overrides", "mode")}
    digest = hashlib.sha256(json.dumps([named, plan["grid"], plan["seeds"]], sort_keys=True).encode())
    directory = shutil.copytree(sweep, Path("runs", f"sweep-star-9-{digest.hexdigest()[:8]}"))
    for title in ("One title", "Another title"):
        assert resume(directory, reworded(title)) == 0
    assert list(Path("runs").iterdir()) == [directory]
    assert (directory / "cells.jsonl").read_text().count("\n") == 2 * len(plan["seeds"])


@pytest.mark.extended(but=["232908d-False"])
@pytest.mark.parametrize("bundled", [True, False])
def test_a_sweep_accepts_new_comments_and_refuses_new_values(sweep, bundled):
    if not bundled:  # simulate a user's scenario file, whose text at the time of the sweep is unknown
        plan = json.loads((sweep / "sweep.json").read_text())
        (sweep / "sweep.json").write_text(json.dumps({**plan, "scenario": "0" * 64}))
    title, options = "9 agents on a star share one good", (f"--out={sweep}", "--seeds=0")
    assert resume(sweep, reworded(title, capacity=8.0), *options) == 2
    assert resume(sweep, reworded(title), *options) == 0


@pytest.mark.extended("takes over a quarter of a second")
def test_a_sweep_of_version_0_2_is_found_under_its_default_name(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(figure, "save_sweep_figure", lambda *arguments: None)
    directory = shutil.copytree(HERE / "d8d0b335/sweep", Path("runs", "sweep-network-corn-5-df627be7"))
    before = (directory / "cells.jsonl").read_text()
    assert resume(directory, "network-corn-5") == 0
    assert list(Path("runs").iterdir()) == [directory]
    after = (directory / "cells.jsonl").read_text()
    assert after.startswith(before)
    assert (before.count("\n"), after.count("\n")) == (3, 8)


def test_the_rows_of_a_sweep_whose_graph_is_now_read_differently_are_computed_again(tmp_path, capsys):
    """Version 0.8 took the header of the matrix for a fourth agent. The path has 2 links, so 4 messages."""
    folder = shutil.copytree(HERE / "ccaf6640/misread-sweep", tmp_path / "stored")
    command = ["sweep", str(folder / "s.toml"), "--seeds=0-2", "--lockstep", "--jobs=1", "--metric=messages"]
    for is_first in (True, False):
        assert main([*command, f"--out={folder / 'sweep'}", "--json"]) == 0
        assert ("2 of 2 finished runs had other inputs" in capsys.readouterr().err) == is_first
    rows = [json.loads(line)["row"] for line in (folder / "sweep/cells.jsonl").read_text().splitlines()]
    assert [row["messages"] for row in rows] == [6, 6, 4, 4, 4]
