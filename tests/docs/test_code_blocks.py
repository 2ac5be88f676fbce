"""Run or validate every code block in the documentation."""

import re

import pytest

from tests.docs.blocks import DOCS, ROOT, Block, blocks, navigation, pages
from tests.docs.sandbox import Sandbox
from tests.docs.validation import check
from vicinal.topologies import ScenarioError

TUTORIAL = [DOCS / page for page in navigation() if page.startswith("tutorial/")]
README = ROOT / "README.md"  # test_readme.py runs it
GUIDES = [DOCS / "index.md", *(page for page in pages() if page.parent.name in ("guides", "operation"))]
# A guide -> the pages that use its files, and so run after it in its folder.
SEQUELS = {
    DOCS / "guides/connect.md": [DOCS / "operation/services.md", DOCS / "operation/service-logins.md"],
}
STARTING_GUIDES = [page for page in GUIDES if not any(page in sequels for sequels in SEQUELS.values())]
FIRST_BOOK = [DOCS / page for page in navigation("Manual")]
RECIPES = DOCS / "recipes.md"
MAX_COLUMNS = 84  # what the site shows in a window of 1,280 pixels
OTHERS = [page for page in pages() if page not in [README, *TUTORIAL, *GUIDES, RECIPES] and blocks(page)]
# The only reasons for not running a guide's block. A test that runs it in another way is named by its path.
EXCUSE = re.compile(r"hardware|root|Docker|several machines|(tests/\S+\.py)")


def names(page):
    return str(page.relative_to(ROOT))


def list_cases(pages):
    """Return a case for each page. Those of the first book are marked, so that every landing runs them."""
    return [
        pytest.param(page, marks=[pytest.mark.first_book] if page in FIRST_BOOK else []) for page in pages
    ]


def work_through(reader, folder, *pages, runs=True):
    """Test the blocks of some pages, with only the packages that they tell the reader to install."""
    text = "\n".join(page.read_text("utf-8") for page in pages)
    reader.follow(text, folder, "work_through_pages", [names(page) for page in pages], runs)


@pytest.mark.extended(only=["docs/mechanisms/consensus.md", "docs/mechanisms/convex.md"])
@pytest.mark.parametrize("page", list_cases(OTHERS), ids=names)
def test_the_blocks_of_a_page_work(page, reader, tmp_path):
    work_through(reader, tmp_path, page, runs=False)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.first_book
def test_the_recipes_work_in_a_notebook(reader, tmp_path):
    work_through(reader, tmp_path, RECIPES)


@pytest.mark.extended("the core runs the commands of the README")
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.timeout(300)  # a dozen runs and two pytest sessions take ten seconds on an idle machine
def test_the_tutorial_works_from_its_first_line_to_its_last(reader, tmp_path):
    work_through(reader, tmp_path, *TUTORIAL)


@pytest.mark.extended("the core runs the commands of the README")
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.timeout(300)
@pytest.mark.parametrize("page", list_cases(STARTING_GUIDES), ids=names)
def test_a_guide_prints_what_it_shows_in_an_empty_folder(page, reader, tmp_path):
    work_through(reader, tmp_path, page, *SEQUELS.get(page, []))


@pytest.mark.parametrize("page", [README, *GUIDES], ids=names)
def test_a_guide_leaves_out_only_what_cannot_be_run(page):
    for block in blocks(page):
        if block.mark == "unrun":
            excuse = EXCUSE.search(block.reason)
            assert excuse, f"{block.where}: run this block, or give a reason that matches {EXCUSE.pattern}"
            assert excuse[1] is None or (ROOT / excuse[1]).is_file(), block.where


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


def test_python_examples_fit_the_width_of_the_site():
    examples = [block for page in pages() for block in blocks(page) if block.language == "python"]
    assert examples
    assert [block.where for block in examples if max(map(len, block.text.splitlines())) > MAX_COLUMNS] == []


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
