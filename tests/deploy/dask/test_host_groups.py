"""Follow the recipe for large networks from its own text, with fewer agents."""

import json
import shlex
from pathlib import Path

import pytest

from tests.docs.blocks import DOCS, blocks
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts real processes")]


def test_the_recipe_gives_the_same_values_in_two_hosts_and_on_workers(url, capsys, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    recipes = blocks(DOCS / "recipes.md")
    for block in recipes:
        if block.file in ("averaging.py", "many.toml"):
            Path(block.file).write_text(block.text)
    (commands,) = (block.text for block in recipes if "vicinal run many.toml" in block.text)
    commands = commands.replace("10000", "40").replace("dask://10.77.0.1:8786", url)
    results = []
    for command in commands.splitlines():
        assert main([*shlex.split(command)[1:], "--json", "--set", "record.plot=false"]) == 0
        results.append(json.loads(capsys.readouterr().out))
    _, local, on_workers = results
    assert on_workers["mode"] == "workers"
    for key in ("values", "rounds", "messages", "published", "bytes_to_tolerance"):
        assert on_workers[key] == local[key], key
    for result in results:
        assert not result["notices"]
        # Outside a group, each delivery would have a header of more than 40 bytes.
        assert result["bytes"] < 40 * result["messages"]
