"""Explain the attributes that a mechanism gives to a result, from the docstrings of its judge.

``help(result)`` and the site's reference both come from here.
"""

import inspect
import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.mechanism import Mechanism

# "Returns" lists the judge's numbers, and "Strategies" the other keys of ``Mechanism._strategy_fields``.
_SECTION = re.compile(r"^(Returns|Strategies):\n((?: .*\n?)+)", re.MULTILINE)
_ENTRY = re.compile(r"^    (\w+(?:, \w+)*): (.*(?:\n {8}.*)*)", re.MULTILINE)
_STRATEGY_NOTE = "It is read from ``accounts.jsonl`` in the run's directory, and is not in ``result.json``."
_WIDTH = 100


@dataclass(frozen=True)
class AttributeEntry:
    """The explanation of one or more attributes of a result."""

    names: list[str]
    text: str


def list_attribute_entries(mechanism: Mechanism) -> Iterator[AttributeEntry]:
    """Yield the explanations of a mechanism's attributes. Of several for one name, the first applies."""
    for docstring in mechanism._list_judge_docstrings():
        for title, section in _SECTION.findall(inspect.cleandoc(docstring)):
            for names, lines in _ENTRY.findall(section):
                text = " ".join(lines.split())
                yield AttributeEntry(
                    names.split(", "), text if title == "Returns" else f"{text} {_STRATEGY_NOTE}"
                )


def explain_attributes(result: Result) -> list[str]:
    """Return a paragraph for each explanation that concerns an attribute which this result has."""
    unexplained = set(dir(result))
    paragraphs = []
    for entry in list_attribute_entries(result.family):
        if unexplained.intersection(entry.names):
            unexplained.difference_update(entry.names)
            text = f"{', '.join(entry.names)}: {entry.text}"
            paragraphs.append(textwrap.fill(text, _WIDTH, initial_indent=" " * 4, subsequent_indent=" " * 8))
    return paragraphs


class ResultDocstring:
    """The ``__doc__`` of ``Result``. That of an instance begins with the attributes of its mechanism."""

    def __init__(self, general: str | None) -> None:
        self._general = general

    def __get__(self, result: Result | None, owner: type) -> str | None:
        if result is None or self._general is None or not (paragraphs := explain_attributes(result)):
            return self._general
        return "\n".join(
            [
                f"The result of a run of {result.mechanism!r}. help(vicinal.Result) describes its methods.\n",
                "Attributes of this mechanism:",
                *paragraphs,
                f"\n{inspect.cleandoc(self._general)}",
            ]
        )
