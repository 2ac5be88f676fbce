"""Named notices. A notice that a right program can get has a name, by which a scenario ignores it.

A name stands for a topic, and never changes once it is released. A notice that only a mistake or a failure
of the machine causes is a plain ``str``.
"""

from __future__ import annotations

# Name -> when a notice of that name is given. The reference is generated from this table.
NOTICE_NAMES = {
    "changed-types": "A message or snapshot holds a type that arrives as another, such as a list as a tuple.",
    "doubtful-file": "A file of edges, agents or time series could also be read in another way.",
    "global-random": "Agents in one process draw from a global random generator.",
    "islands": "The graph is not connected.",
    "leaders": "In a directed graph, some agents hear none of the others.",
    "not-checked": "A check was skipped, or a pass rests on less than it seems to.",
    "sampled-record": "The record holds only some rounds or agents.",
    "shared-state": "Agents in one process change a variable that separate processes would not share.",
    "slow": "A step or a conversion takes long, or the run needs much memory.",
    "unfinished-work": "A thread, task or subprocess of an agent failed, or outlived the agent.",
    "unused-input": "A key, or a part of the graph or of a file, has no effect on this run.",
}


class Notice(str):
    """The text of a notice, with a ``name`` from ``NOTICE_NAMES``."""

    name: str

    def __new__(cls, name: str, text: str) -> Notice:
        notice = super().__new__(cls, text)
        notice.name = name
        return notice

    def __reduce__(self) -> tuple[type[Notice], tuple[str, str]]:
        return Notice, (self.name, str(self))


def name_of(notice: str) -> str | None:
    """Return a notice's name, or None if it has none."""
    return notice.name if isinstance(notice, Notice) else None


def with_name(name: str | None, text: str) -> str:
    """Return a text as a notice with this name, or unchanged if the name is None."""
    return text if name is None else Notice(name, text)


def reword(notice: str, text: str) -> str:
    """Return ``text`` with the name of ``notice``. Formatting or joining a notice drops its name."""
    return with_name(name_of(notice), text)
