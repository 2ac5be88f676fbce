"""Test the examples on each mechanism's page, and its links to the code."""

import ast
import re

import pytest

from tests.docs.blocks import DOCS, blocks
from tests.docs.sandbox import Sandbox

ALL_PAGES = sorted((DOCS / "mechanisms").glob("*.md"))
# These pages cover several mechanisms, and have no example of their own.
OVERVIEWS = {"accuracy.md", "papers.md", "which.md"}
# A link such as [`Class.method`](file.py).
CODE_LINK = re.compile(r"\[`(\w+(?:\.\w+)?)`\]\(([^)]+\.py)\)")


@pytest.mark.extended(but=["truthful-payments.md"])
@pytest.mark.parametrize("page", [p for p in ALL_PAGES if p.name not in OVERVIEWS], ids=lambda p: p.name)
def test_the_examples_print_the_output_shown(page, tmp_path, monkeypatch):
    # Drawing a figure would take longer than the run.
    monkeypatch.setattr("vicinal.runner.api.save_run_plot", lambda *arguments: None)
    reader = Sandbox(tmp_path, monkeypatch, runs=True)
    found = list(blocks(page))
    outputs = [k for k, block in enumerate(found) if block.language == "text" and block.title]
    assert outputs, f'{page.name} has no output block; fence it as text with title="Output"'
    for block in found[: outputs[-1] + 1]:
        reader.work_through(block)


@pytest.mark.parametrize(
    "page", ["apex", "dynamic-games", "fair-sharing", "goods", "networks", "trading", "two-sided-markets"]
)
def test_the_page_of_a_papers_mechanism_begins_with_a_short_call(page):
    first = blocks(DOCS / f"mechanisms/{page}.md")[0]
    assert "vicinal.run(" in first.text
    assert len(first.text.splitlines()) <= 15


@pytest.mark.parametrize("page", ALL_PAGES, ids=lambda p: p.name)
def test_a_linked_file_defines_the_name_in_the_link(page):
    for name, file in CODE_LINK.findall(page.read_text("utf-8")):
        scope = ast.parse((page.parent / file).read_text("utf-8"))
        for part in name.split("."):
            defined = {n.name: n for n in scope.body if isinstance(n, ast.FunctionDef | ast.ClassDef)}
            assert part in defined, f"{file} does not define {name}"
            scope = defined[part]
