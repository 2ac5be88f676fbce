"""Extract fenced and indented code blocks from Markdown pages.

A block is saved as a file if its title is a file name, or if its first line is ``# name.py`` or
``# name.toml``. Any other ``text`` block is the output of the code before it, and ``...`` matches anything.
A ``diff`` block changes the file that its title names.

An HTML comment before a block changes how the block is tested:

    <!-- excerpt: of FILE -->   compare it with FILE, a name below docs/examples or a path in the checkout
    <!-- excerpt: REASON -->    only compile it, as the body of a function
    <!-- unrun: REASON -->      validate its commands without running them
    <!-- virtual: REASON -->    make ``vicinal run`` and ``vicinal.run`` use the virtual network
    <!-- exits 2 -->            expect this exit code from its last command
"""

import re
from dataclasses import dataclass
from pathlib import Path

import yaml

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
_FENCE = re.compile(r"^( *)(`{3,})([^`]*)$")
_MARK = re.compile(r"^<!-- (excerpt|unrun|virtual|exits)(?::| ) *(.*) -->$")
_NAMED = re.compile(r"^# ([\w-]+\.(?:py|toml))$")
_FILE_TITLE = re.compile(r"^([\w/-]+(?:\.[a-z]\w*)+)$")
_SHELLS = {"bash": "sh", "shell": "sh", "py": "python"}
# A block without a language is a shell session if it starts with one of these commands.
COMMANDS = {"vicinal", "make", "python", "pip", "cd", "cp", "mkdir", "docker", "mosquitto", "source", "sudo"}


@dataclass(frozen=True)
class Block:
    """A code block of a page.

    Attributes:
        page: the page's path in the checkout.
        line: the number of the block's first line, counted from 1.
        language: the fence's language; ``sh`` for an unlabelled or indented block of commands.
        title: the caption above the block, if any.
        text: the content, without the block's indentation.
        mark, reason: the keyword and text of the preceding HTML comment; empty if there is none.
    """

    page: str
    line: int
    language: str
    title: str
    text: str
    mark: str = ""
    reason: str = ""

    @property
    def where(self) -> str:
        return f"{self.page}:{self.line}"

    @property
    def file(self) -> str | None:
        """The name under which a reader would save the block: its title, or the name in its first line
        (``# name.py``). None if it has neither.
        """
        named = _FILE_TITLE.match(self.title) or _NAMED.match(self.text.partition("\n")[0])
        return named[1] if named else None

    def apply_to(self, text: str) -> str:
        """Return a file's text with the change that this ``diff`` block shows."""
        lines = self.text.splitlines()
        before = "\n".join(line[1:] for line in lines if not line.startswith("+"))
        after = "\n".join(line[1:] for line in lines if not line.startswith("-"))
        assert text.count(before) == 1, f"{self.file} does not have these lines exactly once"
        return text.replace(before, after)

    def commands(self) -> list[str]:
        """Return the commands of a shell session, without prompts, comments and output.

        A line that is indented or follows a backslash continues the previous command.
        """
        lines: list[str] = []
        session = self.language == "console"
        for line in self.text.splitlines():
            if session and not line.startswith("$ "):
                continue
            bare = re.sub(r"(^|\s)#( .*|)$", "", line.removeprefix("$ ")).rstrip()
            if not bare:
                continue
            if lines and (bare.startswith(" ") or lines[-1].endswith("\\")):
                lines[-1] = lines[-1].removesuffix("\\").rstrip() + " " + bare.strip()
            else:
                lines.append(bare)
        return lines


def blocks(path: Path) -> list[Block]:
    """Return the code blocks of a page, in order."""
    return list(_blocks(path.read_text("utf-8").splitlines(), str(path.relative_to(ROOT))))


def _blocks(lines, page):
    k, mark, reason = 0, "", ""
    while k < len(lines):
        line = lines[k]
        if fence := _FENCE.match(line):
            indent, ticks, info = fence.groups()
            start = k + 1
            k = start
            while not re.match(rf"^ *{ticks}`*\s*$", lines[k]):
                k += 1
            text = "\n".join(inner.removeprefix(indent) for inner in lines[start:k])
            language, _, rest = info.strip().partition(" ")
            title = re.search(r'title="([^"]*)"', rest)
            language = _session_or(text, "text") if not language else _SHELLS.get(language, language)
            yield Block(page, start + 1, language, title[1] if title else "", text, mark, reason)
            mark = reason = ""
        elif line.startswith("    ") and line.strip() and (k == 0 or not lines[k - 1].strip()):
            start = k
            while k < len(lines) and (lines[k].startswith("    ") or not lines[k].strip()):
                k += 1
            text = "\n".join(inner.removeprefix("    ") for inner in lines[start:k]).rstrip()
            k -= 1
            yield Block(page, start + 1, _session_or(text, "indented"), "", text, mark, reason)
            mark = reason = ""
        elif found := _MARK.match(line.strip()):
            mark, reason = found.groups()
        elif line.strip():
            mark = reason = ""
        k += 1


def _session_or(text, other):
    """Return ``sh`` if the text starts with a known command, and ``other`` otherwise."""
    first = text.split()[0].removeprefix(".venv/bin/") if text.strip() else ""
    return "sh" if first in COMMANDS else other


def pages() -> list[Path]:
    """Return README.md and the sorted pages of the documentation."""
    return [ROOT / "README.md", *sorted(DOCS.rglob("*.md"))]


class _Loader(yaml.SafeLoader):
    """A YAML loader that tolerates the Python tags that mkdocs.yml may contain."""


_Loader.add_multi_constructor("tag:yaml.org,2002:python/", lambda loader, suffix, node: suffix)


def navigation(tab: str | None = None) -> list[str]:
    """Return the pages in the site's navigation, or in one tab, in order, as paths below ``docs/``."""
    entries = yaml.load((ROOT / "mkdocs.yml").read_text("utf-8"), _Loader)["nav"]
    if tab is not None:
        (entries,) = (entry[tab] for entry in entries if tab in entry)
    return list(_leaves(entries))


def _leaves(entry):
    if isinstance(entry, str):
        yield entry
    else:
        for inner in entry.values() if isinstance(entry, dict) else entry:
            yield from _leaves(inner)
