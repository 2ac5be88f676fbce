"""Test that code which uses the API names of release 1993e9b runs unchanged and without warnings."""

import importlib
import json
import pickle
import pkgutil
import shutil
from dataclasses import astuple, dataclass, replace
from pathlib import Path

import pytest
from vicinal._compat.overrides import alias_members

import vicinal
from tests.released.test_released import python
from vicinal.interface.section import explicit_setting
from vicinal.mechanisms import Say

RELEASE = Path(__file__).parent / "1993e9b"


@pytest.mark.extended(but=["d8d0b335"])
@pytest.mark.parametrize(
    "release",
    sorted(path.parent.name for path in RELEASE.parent.glob("*/definitions.txt")),
)
def test_every_released_definition_is_still_importable(release):
    """The records list the definitions whose path has no leading underscore. The released signatures cover
    the members of documented classes.
    """
    missing = []
    for line in (RELEASE.with_name(release) / "definitions.txt").read_text().splitlines():
        module, *names = line.split()
        imported = importlib.import_module(module)
        missing += [f"{module}:{name}" for name in names if not hasattr(imported, name)]
    assert missing == []


@pytest.mark.parametrize(
    "path",
    [
        "vicinal.interface._bare_agent:run_agent",
        "vicinal.interface.direct:_run_agent",
        "vicinal.mechanisms.apex._outcome:list_columns",
        "vicinal.mechanisms.apex.generic.mechanism:_lay_out_columns",
        "vicinal.mechanisms.dynamic._outcome:list_columns",
        "vicinal.runner.commands.compose._entrypoints",
    ],
)
def test_private_paths_in_stored_files_still_resolve(path):
    assert pkgutil.resolve_name(path)


@pytest.mark.extended("starts another program")
def test_a_mechanism_that_overrides_the_former_methods_works_with_every_command(tmp_path):
    code = """
from vicinal._cli.entry_point import main
for command in (
    "run pool.toml --hosts 2 --out run", "check run", "simulate pool.toml --seeds 0-1",
    "deviate pool.toml --agent a02 --strategy exaggerate --size 0.5 --out deviation",
):
    assert main(command.split()) == 0, command
"""
    folder = shutil.copytree(RELEASE / "pool", tmp_path / "pool")
    python("-W", "error", "-c", code, folder=folder)
    result = json.loads((folder / "run/result.json").read_text())
    assert {law["name"]: law["verdict"] for law in result["laws"]} == {
        "efficiency": "pass",
        "feasibility": "pass",
    }
    assert len(json.loads((folder / "run/resolved.json").read_text())["environment"]["claims"]) == 10


@pytest.mark.extended("starts another program")
def test_an_undeclared_field_called_payment_counts_as_the_payment(tmp_path):
    folder = shutil.copytree(RELEASE / "auction", tmp_path / "auction")
    command = "deviate auction.toml --agent a02 --strategy exaggerate --size 2 --json"
    report = json.loads(python("-m", "vicinal", *command.split(), folder=folder))
    assert report["points"][-1]["gains"]["a02"] == -2.0


def test_former_and_current_overrides_mix_in_one_hierarchy():
    from vicinal.mechanisms.family import Family

    class Current(Family):
        def checks(self, found):
            return ["current"]

    class Former(Current):
        def __init__(self):
            self.lacks = {"taxes": "no money"}

        def laws(self, found):
            return [*super().laws(found), "former"]

    class Mixin:
        def laws(self, found):
            return [*super().laws(found), "mixin"]

    class Mixed(Mixin, Former):
        pass

    assert Mixed().checks(None) == Mixed().laws(None) == ["current", "former", "mixin"]
    assert Mixed().not_applicable == {"taxes": "no money"}


def test_star_imports_and_pickles_find_former_names():
    from vicinal.mechanisms import AgentConfig, Check, Game

    namespace = {}
    for module in ("node.protocol", "mechanisms.laws", "mechanisms.family"):
        exec(f"from vicinal.{module} import *", namespace)
    assert (namespace["Part"], namespace["Law"], namespace["Game"]) == (AgentConfig, Check, Game)
    assert pickle.loads(b"cvicinal.mechanisms.laws\nLaw\n.") is Check


@pytest.mark.extended("starts another program")
def test_helpers_and_metrics_may_have_names_that_were_added_later(tmp_path):
    folder = shutil.copytree(RELEASE / "pool", tmp_path / "pool")
    with (folder / "levelling.py").open("a") as module:
        module.write("""

class Pool(Pool):
    def resolve(self):
        return "a helper"


class Levelling(Levelling):
    checks = 3
    diagnostics = True

    def __init__(self):
        self.target = 0.5

    def verify(self, amount):
        return amount > self.target

    def judge(self, run):
        return {**super().judge(run), "passed": self.verify(0.25), "checks": self.checks, "stalled": 2}
""")
    code = """
import vicinal
from vicinal._cli.entry_point import main
played = vicinal.run("pool.toml", virtual=True, out="run", plot=False)
assert (played.family.target, played.family.checks) == (0.5, 3)
for result in played, vicinal.open_run("run"):
    assert (result.passed, result.checks, result.stalled) == (False, 3, 2)
    assert result.kept_promise and [law.name for law in result.laws] == ["efficiency", "feasibility"]
    assert result.passed and result.stalled is None and result.verdict == "kept"
for command in ("check run", "run pool.toml --virtual --out again", "export run"):
    assert main(command.split()) == 0, command
"""
    python("-W", "error", "-c", code, folder=folder)


def test_a_partly_renamed_mechanism_keeps_its_checks():
    from vicinal.mechanisms.family import Family

    class Partly(Family):
        lies = None

        def checks(self, found):
            return ["mine"]

    assert Partly().laws(None) == Partly().checks(None) == ["mine"]


def test_settings_that_are_now_derived_still_read_as_numbers():
    from vicinal.mechanisms.apex._scenario.sections import MatchingSection
    from vicinal.mechanisms.goods._scenario.sections import PrivateGoodsSection

    assert MatchingSection(name="apex-matching").cap == 50.0
    assert MatchingSection(name="apex-matching", cap=7.0).cap == 7.0
    section = PrivateGoodsSection(capacities=[1.0])
    assert (section.eta, section.model_dump()["eta"]) == (25.0, 25.0)
    assert explicit_setting(section, "eta") is None
    assert explicit_setting(PrivateGoodsSection(capacities=[1.0], eta=25.0), "eta") == 25.0


def test_own_attributes_of_a_former_mechanism_are_not_taken_for_hooks():
    from vicinal.mechanisms.family import Family

    class Former(Family):
        diagnostics = True

        def __init__(self):
            self.target = 0.5
            self.aim = lambda game: "the aim"

        def laws(self, found):
            return ["mine"]

    plugin = Former()
    assert (plugin.target, plugin.diagnostics) == (0.5, True)
    hooks = plugin.plugin_hooks
    assert (hooks.target(None), hooks.diagnostics, hooks.checks(None)) == ("the aim", frozenset(), ["mine"])


def test_a_metric_named_stalled_does_not_hide_a_stall():
    stored = vicinal.open_run(next((RELEASE / "runs").iterdir()))
    result = replace(stored, stalled="no progress", numbers={**stored.numbers, "stalled": 2})
    for each in (result, replace(result, notices=[]), pickle.loads(pickle.dumps(result))):
        assert (each.stalled, each.stalled, each.passed) == (2, "no progress", False)


@pytest.mark.parametrize("override", ["first", "second", "third"])
def test_a_member_renamed_twice_is_overridden_under_any_name(override):
    class Base:
        def third(self):
            return ["base"]

    def extend(self):
        return [*getattr(super(subclass, self), override)(), "override"]

    alias_members(Base, {"first": "second", "second": "third"})
    subclass = type("Subclass", (Base,), {override: extend})
    assert subclass().first() == subclass().second() == subclass().third() == ["base", "override"]


def test_members_that_the_released_manual_names_keep_their_names():
    from vicinal.runner.commands.deviate.experiment import DeviateOptions, experiment
    from vicinal.runner.commands.deviate.play import ExperimentSetup

    from vicinal.topologies import load_scenario

    setup = ExperimentSetup.of(load_scenario("star-9"))
    report = experiment(setup, DeviateOptions(("a02",), "shift", (0.0, 0.5)))
    assert report.held_peaks_at_honesty is report.honesty_is_best_response is True


@pytest.mark.parametrize("slots", [False, True])
def test_the_fields_of_a_subclass_of_say_keep_their_positions(slots):
    @dataclass(slots=slots)
    class TaggedSay(Say):
        tag: str = ""

    say = TaggedSay(1.0, {}, "kind", None, None, None, None, None, False, 0, "mine")
    assert (say.tag, say.takes) == ("mine", 0.0)
    assert replace(TaggedSay(takes=0.5), tag="mine").takes == 0.5


def test_a_say_can_be_copied_field_by_field():
    say = Say(1.0, kind="kind", steady=2, takes=0.5)
    assert Say(*astuple(say)) == say
