"""Generate site pages for the files outside ``docs/`` that the documentation links to.

A Markdown file becomes a page, a module becomes a code listing, and a folder becomes a list of its modules.
The site therefore works without a server that hosts the repository.
"""

import ast
import posixpath
import re
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

ROOT = Path(__file__).parents[2]
# Markdown files outside docs/ that appear in the navigation, with their paths in the site.
TEXTS = {
    "README.md": "project/readme.md",
    "CONTRIBUTING.md": "project/contributing.md",
    "tests/README.md": "project/tests.md",
    "tests/released/README.md": "project/old-versions.md",
    "CHANGELOG.md": "project/changelog.md",
    "benchmarks/README.md": "project/benchmarks.md",
    "benchmarks/speed.md": "project/benchmarks-speed.md",
    "benchmarks/real-data.md": "project/benchmarks-real-data.md",
    "benchmarks/size.md": "project/benchmarks-size.md",
    "benchmarks/markets.md": "project/benchmarks-markets.md",
    "benchmarks/async-agents.md": "project/benchmarks-async-agents.md",
    "benchmarks/services.md": "project/benchmarks-services.md",
    "benchmarks/finding-bugs.md": "project/benchmarks-finding-bugs.md",
    "benchmarks/recovery.md": "project/benchmarks-recovery.md",
    "benchmarks/charging.md": "project/benchmarks-charging.md",
    "benchmarks/mechanisms.md": "project/rounds.md",
}
# Matches the target of [text](target) and ![text](target). Apply it only to text outside code.
_LINK = re.compile(r"(\]\()([^)\s#]*)(#[^)\s]*)?(\))")
_CODE = re.compile(r"(^(?P<fence>`{3,}|~{3,}).*?^(?P=fence)[ \t]*$|`+[^`\n]+`+)", re.MULTILINE | re.DOTALL)
# Matches a link whose text is a file name. The site shows the page's title instead.
_NAMED = re.compile(r"\[[\w./-]+\.md\]\(([^)\s#]*\.md)")
_TITLE = re.compile(r"^# (.+)$", re.MULTILINE)
_LANGUAGES = {".py": "python", ".toml": "toml", ".yaml": "yaml", ".yml": "yaml", ".sh": "bash"}


def pages(written: Mapping[str, str]) -> dict[str, str]:
    """Generate the pages for ``TEXTS`` and for every linked source file and folder.

    Args:
        written: the Markdown of each existing page, by its path in the checkout (``docs/...``).
    Returns:
        The Markdown of each generated page, by its path in the site.
    Raises:
        ValueError: if a link's target does not exist.
    """
    made = {TEXTS[path]: (ROOT / path).read_text("utf-8") for path in TEXTS}
    for origin, markdown in [*written.items(), *((path, made[TEXTS[path]]) for path in TEXTS)]:
        for target in _targets(markdown, origin):
            if _is_page_of_docs(target) or target in TEXTS:
                continue  # MkDocs validates links between pages
            if not (ROOT / target).exists():
                raise ValueError(f"{origin}: link to {target}, which does not exist")
            for path in (target, *(f"{target}/{name}" for name in _modules(target))):
                made.setdefault(place(path), _code_page(path))
    return made


def place(path: str) -> str:
    """Return the site path of the page for a file or folder of the checkout."""
    if path in TEXTS:
        return TEXTS[path]
    if (ROOT / path).is_dir():
        return f"source/{path}/index.md"
    return f"source/{path}.md"


def origin_of(page: str) -> str:
    """Return the checkout path of a site page's source. This is the inverse of ``place``."""
    texts = {where: path for path, where in TEXTS.items()}
    if page in texts:
        return texts[page]
    if page.startswith("source/"):
        return page.removeprefix("source/").removesuffix("/index.md").removesuffix(".md")
    return f"docs/{page}"


def rewritten(markdown: str, page: str) -> str:
    """Rewrite links to files of the checkout as links to pages of the site.

    Args:
        markdown: the page's text, with links relative to its source file.
        page: the page's path in the site.
    """
    if page.startswith("source/"):
        return markdown  # The links in generated source listings already point to pages of the site.
    origin = origin_of(page)

    def titled(match: re.Match[str]) -> str:
        target = ROOT / (_resolved(match[1], origin) or "")
        title = _TITLE.search(target.read_text("utf-8")) if target.is_file() else None
        return match[0] if title is None else f"[{title[1]}]({match[1]}"

    def moved(match: re.Match[str]) -> str:
        target = _resolved(match[2], origin)
        if target is None or (_is_page_of_docs(target) and origin.startswith("docs/")):
            return match[0]
        there = target.removeprefix("docs/") if _is_page_of_docs(target) else place(target)
        return (
            f"{match[1]}{posixpath.relpath(there, posixpath.dirname(page) or '.')}{match[3] or ''}{match[4]}"
        )

    return "".join(
        piece if code else _LINK.sub(moved, _NAMED.sub(titled, piece)) for code, piece in _pieces(markdown)
    )


def _pieces(markdown: str) -> Iterator[tuple[bool, str]]:
    """Split Markdown into code and prose, yielding (is code, text) in order."""
    end = 0
    for match in _CODE.finditer(markdown):
        yield False, markdown[end : match.start()]
        yield True, match[0]
        end = match.end()
    yield False, markdown[end:]


def _targets(markdown: str, origin: str) -> Iterator[str]:
    for code, piece in _pieces(markdown):
        if not code:
            for match in _LINK.finditer(piece):
                target = _resolved(match[2], origin)
                if target is not None:
                    yield target


def _resolved(target: str, origin: str) -> str | None:
    """Return a link's target as a checkout path, or None for external links and links within the page."""
    if not target or re.match(r"[a-z]+:", target):
        return None
    return posixpath.normpath(posixpath.join(posixpath.dirname(origin), target))


def _is_page_of_docs(path: str) -> bool:
    return path.startswith("docs/") and not path.endswith(".py") and not (ROOT / path).is_dir()


def _modules(path: str) -> list[str]:
    """Return the sorted names of a folder's modules, or an empty list if the path is a file."""
    folder = ROOT / path
    return sorted(file.name for file in folder.glob("*.py")) if folder.is_dir() else []


def _code_page(path: str) -> str:
    hidden = "---\nsearch:\n  exclude: true\n---\n\n"
    if (ROOT / path).is_dir():
        rows = [f"| [{name}]({name}.md) | {_summary(ROOT / path / name)} |" for name in _modules(path)]
        others = sorted(file.name for file in (ROOT / path).iterdir() if file.name not in _modules(path))
        rows += [f"| {name} | |" for name in others if not name.startswith(("__pycache__", "."))]
        return f"{hidden}# {path}\n\n| file | |\n|---|---|\n" + "\n".join(rows) + "\n"
    file = ROOT / path
    language = _LANGUAGES.get(file.suffix, "text")
    # The fence must be longer than any run of backticks in the file, or the block would end early.
    longest = max((len(run) for run in re.findall(r"`+", file.read_text("utf-8"))), default=0)
    fence = "`" * max(3, longest + 1)
    return f"{hidden}# {path}\n\n{fence}{language}\n{file.read_text('utf-8')}{fence}\n"


def _summary(module: Path) -> str:
    """Return the first paragraph of a module's docstring, escaped for a table cell."""
    doc = ast.get_docstring(ast.parse(module.read_text("utf-8"))) or ""
    return " ".join(doc.partition("\n\n")[0].split()).replace("|", "\\|")
