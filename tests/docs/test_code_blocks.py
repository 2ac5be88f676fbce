"""Run or validate every code block in README.md and the documentation."""

from __future__ import annotations

import re
import sys
from logging import WARNING
from types import ModuleType

import pytest

from tests.docs.blocks import DOCS, ROOT, Block, blocks, navigation, pages
from tests.docs.sandbox import Sandbox
from tests.docs.validation import check
from vicinal.topologies import ScenarioError

TUTORIAL = [DOCS / page for page in navigation() if page.startswith("tutorial/")]
GUIDES = [page for page in pages() if page.parent.name in ("guides", "operation") or page.parent == ROOT]
RECIPES = DOCS / "recipes.md"
OTHERS = [page for page in pages() if page not in [*TUTORIAL, *GUIDES, RECIPES]]
# The only reasons for not running a guide's block. A test that runs it in another way is named by its path.
EXCUSE = re.compile(r"hardware|root|Docker|several machines|(tests/\S+\.py)")

# The warnings that a page may give without showing them: a part of the text -> the reason.
UNSHOWN_WARNINGS = {
    "the images will have Python": "it depends on the reader's Python",
    "all_agree: needs --virtual": "the guide explains that only a simulation checks `always`",
    "finished, not checked": "it is the verdict of a sweep or comparison without an expected answer",
    " periods of 15 min, from ": "every run on meter files says how it has read them",
}


def names(page):
    return str(page.relative_to(ROOT))


def work_through(page, reader, caplog):
    """Run the blocks of a page, which must show each warning that they give."""
    warnings = []
    for block in blocks(page):
        reader.work_through(block)
        warnings += re.findall(r"^warning: (.*)", reader.said, re.MULTILINE)
    warnings += [
        text for logger, level, text in caplog.record_tuples if (logger, level) == ("vicinal", WARNING)
    ]
    shown = " ".join(page.read_text("utf-8").split())
    unshown = {text for text in warnings if text[:30] not in shown}
    assert [text for text in sorted(unshown) if not any(part in text for part in UNSHOWN_WARNINGS)] == []


@pytest.mark.further_cases(
    extended=["docs/index.md", "docs/mechanisms/consensus.md", "docs/mechanisms/convex.md"]
)
@pytest.mark.parametrize("page", OTHERS, ids=names)
def test_the_blocks_of_a_page_work(page, tmp_path, monkeypatch, caplog):
    reader = Sandbox(tmp_path, monkeypatch, runs=False)
    work_through(page, reader, caplog)
    if reader.tests:
        pytest_passes(reader)


@pytest.mark.extended("takes over a quarter of a second")
def test_the_recipes_work_in_a_notebook(tmp_path, monkeypatch, caplog):
    # vicinal looks a protocol up in its module, which for the cells of a notebook is `__main__`.
    notebook = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", notebook)
    reader = Sandbox(tmp_path, monkeypatch, runs=True)
    reader.names = vars(notebook)
    work_through(RECIPES, reader, caplog)


@pytest.mark.extended("the core runs the commands of the README")
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.timeout(300)  # a dozen runs and two pytest sessions take ten seconds on an idle machine
def test_the_tutorial_works_from_its_first_line_to_its_last(tmp_path, monkeypatch, caplog):
    reader = Sandbox(tmp_path, monkeypatch, runs=True)
    for page in TUTORIAL:
        work_through(page, reader, caplog)


@pytest.mark.further_cases(core=["README.md"])
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.timeout(300)
@pytest.mark.parametrize("page", GUIDES, ids=names)
@pytest.mark.vicinal_unchecked
def test_a_guide_prints_what_it_shows_in_an_empty_folder(page, tmp_path, monkeypatch, caplog):
    reader = Sandbox(tmp_path, monkeypatch, runs=True)
    work_through(page, reader, caplog)
    # Only the guide to these notices provokes one.
    assert ("not checked: " in caplog.text) == (page.name == "check.md")
    if reader.tests:
        pytest_passes(reader)


@pytest.mark.parametrize("page", GUIDES, ids=names)
def test_a_guide_leaves_out_only_what_cannot_be_run(page):
    for block in blocks(page):
        if block.mark == "unrun":
            excuse = EXCUSE.search(block.reason)
            assert excuse, f"{block.where}: run this block, or give a reason that matches {EXCUSE.pattern}"
            assert excuse[1] is None or (ROOT / excuse[1]).is_file(), block.where


def pytest_passes(reader: Sandbox) -> None:
    reader._run("python -m pytest -q -p no:cacheprovider " + " ".join(reader.tests))
    assert reader.code == 0, reader.said
    assert " passed" in reader.said


@pytest.mark.parametrize(
    ("command", "complaint"),
    [
        ("vicinal rum star-9", "invalid choice"),
        ("vicinal run star-9 --virtaul", "unrecognized arguments"),
        ("vicinal run stra-9", "no scenario"),
        ("vicinal run star-9 --set stoping.tolerance=1", "stoping"),
        ("vicinal run SCENARIO [--agnets]", "no option --agnets"),
        ("pip install '.[plto]'", "no such extra"),
        ("cd docker/nowhere && docker compose up", "no demo"),
        ("make dmeo", "no such target"),
        ("python -m benchmark.scale", "benchmark"),
        ("python docs/figures/ideas.py", "no file"),
    ],
)
def test_a_command_that_could_not_work_is_found(command, complaint, tmp_path):
    with pytest.raises((AssertionError, ScenarioError, ImportError), match=complaint):
        check(command, tmp_path)


def test_an_excerpt_must_match_its_file(tmp_path, monkeypatch):
    reader = Sandbox(tmp_path, monkeypatch, runs=False)

    def compare(text):
        reader.work_through(Block("page.md", 1, "python", "", text, "excerpt", "of trading.py"))

    text = "@dataclass\nclass Purchase:\n    ...\n    tax: float\n    rounds: int"
    compare(text)
    for removed in ("@dataclass\n", "    ...\n", "float"):
        with pytest.raises(AssertionError, match="differs"):
            compare(text.replace(removed, ""))


def test_blocks_that_do_not_work_are_found(tmp_path, monkeypatch):
    reader = Sandbox(tmp_path, monkeypatch, runs=True)
    page = tmp_path / "page.md"
    monkeypatch.setattr("tests.docs.blocks.ROOT", tmp_path)
    for text, complaint in [
        ("```python\nassert 1 == 2\n```", "AssertionError"),
        ("```toml\n[stopping]\ntolerance = -2.0\n```", "ValidationError"),
        ("```sh\nvicinal show star-8\n```", "exit code 2"),
        ("```sh\nvicinal --version\n```\n\n```text title='out'\nvicinal\n```", None),
        ("```sh\nvicinal --version\n```\n\n```text\nvicinal 99\n```", "printed"),
        ("```console\n$ vicinal --version\nvicinal 99\n```", "printed"),
        ("```console\n$ vicinal --version > v.txt && cat v.txt\nvicinal\n```", None),
        ('```text title="a/b.txt"\nsaved\n```\n\n```console\n$ cat a/b.txt\nsaved\n```', None),
        ("```sh\nvicinal show star-8 && vicinal --version\n```", "exit code 2"),
        ('```sh\nvicinal --version\n```\n\n```text title="out"\nvicinal 99\n```', "printed"),
        ("```cobol\n```", "cobol"),
        ("<!-- unrun: -->\n\n```sh\nvicinal scenarios\n```", "reason"),
    ]:
        page.write_text(text)
        *before, last = blocks(page)
        for block in before:
            reader.work_through(block)
        if complaint is None:
            reader.work_through(last)
        else:
            with pytest.raises(AssertionError, match=complaint):
                reader.work_through(last)
