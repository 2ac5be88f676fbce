"""Check the commands of a page without running them."""

import contextlib
import importlib.util
import io
import re
import shlex
import tomllib
from typing import TYPE_CHECKING

from tests.docs.blocks import ROOT
from vicinal._cli import entry_point
from vicinal._standing.files.network import load_network
from vicinal.topologies import load_scenario
from vicinal.topologies._sections.overrides import apply_overrides
from vicinal.topologies.model import Scenario

if TYPE_CHECKING:
    from pathlib import Path

MAKE_TARGETS = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text("utf-8"), re.MULTILINE))
EXTRAS = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["optional-dependencies"]
# Scenarios with more agents are validated without building the graph, which would take seconds.
MANY = 20_000


def check(command: str, folder: Path) -> None:
    """Check that a command's options, scenarios, make targets, modules and scripts exist.

    Raises:
        AssertionError: if the command cannot work as written.
    """
    command = re.sub(r"<[a-z ]+>", "ID", command)  # fill in placeholders such as <run id>
    for part in re.split(r"\s*(?:&&|;|\||\\$)\s*", command):
        words = shlex.split(part)
        while words and re.match(r"^[A-Za-z_]+=", words[0]):
            words = words[1:]
        if not words:
            continue
        words[0] = words[0].removeprefix(".venv/bin/")
        match words:
            case ["vicinal", *arguments] if _is_usage(part):
                _check_usage(arguments)
            case ["vicinal", *arguments]:
                _check_vicinal(arguments, folder)
            case ["make", *targets]:
                for target in targets:
                    assert "=" in target or target in MAKE_TARGETS, f"make {target}: no such target"
            case ["pip", "install", *packages]:
                for names in re.findall(r"\[(.*?)\]", " ".join(packages)):
                    assert set(names.split(",")) <= EXTRAS.keys(), f"no such extra in {names}"
            case ["cd", name] if name.startswith("docker/"):
                assert (ROOT / name / "compose.yaml").is_file(), f"no demo {name}"
            case ["python", "-m", module, *_]:
                assert importlib.util.find_spec(module), f"no module {module}"
            case ["python", script, *_]:
                assert (ROOT / script).exists() or (folder / script).exists(), f"no file {script}"


def _is_usage(part: str) -> bool:
    return re.search(r"(?<![=\w,])\[", part) is not None


def _parser(name: str):
    parsers = dict(_parsers())
    assert name in parsers, f"vicinal {name}: no such command; there are {', '.join(sorted(parsers))}"
    return parsers[name]


def _parsers():
    for action in entry_point._build_parser()._actions:
        if hasattr(action, "choices") and isinstance(action.choices, dict):
            yield from action.choices.items()


def _check_usage(arguments: list[str]) -> None:
    known = {option for action in _parser(arguments[0])._actions for option in action.option_strings}
    for option in re.findall(r"--[a-z-]+", " ".join(arguments[1:])):
        assert option in known, f"vicinal {arguments[0]}: no option {option}"


def _check_vicinal(arguments: list[str], folder: Path) -> None:
    if arguments[-2:-1] == [">"]:
        arguments = arguments[:-2]
    with contextlib.redirect_stderr(io.StringIO()) as said:
        try:
            read = entry_point._build_parser().parse_args(arguments)
        except SystemExit as left:
            if left.code == 0:  # --help and --version
                return
            raise AssertionError(said.getvalue()) from None
    scenario = getattr(read, "scenario", None)
    overrides, seed = getattr(read, "overrides", []), getattr(read, "seed", None)
    for source in scenario if isinstance(scenario, list) else [scenario]:
        if source is None or source.startswith("runs/") or source == "SCENARIO":
            continue
        places = (folder / source, ROOT / source, ROOT / "topologies" / f"{source}.toml")
        path = next((place for place in places if place.is_file()), None)
        if path is None:  # the reader's own file, which the documentation does not provide
            assert "/" in source or source.endswith((".toml", ".json")), f"no scenario {source}"
            continue
        data = tomllib.loads(path.read_text("utf-8"))
        apply_overrides(data, overrides)
        if "decisions" in data:
            load_network(path, [each for each in overrides if not each.startswith("inputs.")])
        elif data.get("topology", {}).get("agents", 0) > MANY:
            Scenario.model_validate({"name": path.stem, **data})
        else:
            load_scenario(path, overrides, seed)
