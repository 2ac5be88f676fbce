"""Generate the command-line reference from the argparse parsers."""

import argparse
import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

_HEAD = """# Commands

This page shows the output of `vicinal --help` and `vicinal COMMAND --help`.
[Run a network](../guides/running.md) shows the common ones in use.

Exit codes: 0, success; 1, the run or one of its checks failed; 2, invalid input; 130, Ctrl-C.

"""


def page() -> str:
    """Return the page as Markdown, with one section per command in the order of ``--help``."""
    from vicinal._cli import entry_point

    # Fix the line width, which argparse otherwise takes from the terminal.
    columns, os.environ["COLUMNS"] = os.environ.get("COLUMNS"), "96"
    try:
        sections = [
            f"## vicinal {name}\n\n```text\n{parser.format_help().strip()}\n```\n"
            if name
            else f"```text\n{parser.format_help().strip()}\n```\n"
            for name, parser in parsers(entry_point._build_parser())
        ]
    finally:
        if columns is None:
            del os.environ["COLUMNS"]
        else:
            os.environ["COLUMNS"] = columns
    return _HEAD + "\n".join(sections)


def parsers(parser: argparse.ArgumentParser) -> Iterator[tuple[str, argparse.ArgumentParser]]:
    """Yield the main parser under an empty name, then the name and parser of each (sub)command."""
    yield "", parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, command in action.choices.items():
                yield from ((f"{name} {inner}".strip(), each) for inner, each in parsers(command))
