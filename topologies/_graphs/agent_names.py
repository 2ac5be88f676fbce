"""Call an agent by the name that its code sees, wherever people read of it.

``nodes`` maps ids to the user's nodes, and is empty for a run that has only ids. Only vicinal's own
words are changed. What the user wrote is kept apart from them: see
``node.protocol._exceptions.user_text``.
"""

import re
from collections.abc import Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.node.protocol._exceptions.user_text import UserText, list_user_texts
from vicinal.topologies._files.naming import remove_accents, replace_control_characters

if TYPE_CHECKING:
    from vicinal.interface.checks import Check

# A word that may be an id. One in quotes is a value, and one in a path or a dotted key must stay as it is.
_WORD = re.compile(r"""(?<![\w./\\'"-])[\w-]++(?![/\\]|\.\w)""")
# A string as `repr` writes it, which is how messages quote the user's values.
_QUOTATION = r"""(?<!\w)b?(?:'(?:[^'\\\n]|\\.)*+'|"(?:[^"\\\n]|\\.)*+")(?!\w)"""
# An id that could also be a word or a number of the sentence, such as the 3 of the node "#3".
_ORDINARY_WORD = re.compile(r"[a-z]+|-?\d+")
# A further entry of a list, but not the count in "and 3 more".
_NEXT_ENTRY = r"(?:(?:, | and )[\w-]++(?![\d,]* more))"
# Words that can only be agents, as in "agent 1", "agents 1 and 2" and "nothing for 1, 2".
_CALLED_AGENTS = re.compile(
    rf"(?<=agent )[\w-]+|(?<=agents )[\w-]+{_NEXT_ENTRY}+|(?<=nothing for )[\w-]+{_NEXT_ENTRY}*"
    rf"|(?<=neighbour )[\w-]+|(?<=out of time while waiting for )[\w-]+{_NEXT_ENTRY}*"
)


def name_agent(agent: str, nodes: Mapping[str, Hashable]) -> str:
    """Return an agent's node as printable text, or its id if it has none."""
    return replace_control_characters(str(nodes[agent])) if agent in nodes else agent


def name_agents_in(text: str, nodes: Mapping[str, Hashable], user_texts: Iterable[str] = ()) -> str:
    """Return a message with nodes for ids. Drivers, hosts and judges word theirs without knowing nodes.

    A ``UserText`` stays as it is, and so do the ``user_texts`` and the quoted values in another message.
    """
    if isinstance(text, UserText):
        return str(text)
    if not nodes:
        return text
    kept = [*map(re.escape, sorted(user_texts, key=len, reverse=True)), _QUOTATION]
    parts = re.split(f"({'|'.join(kept)})", text)
    parts[::2] = [_replace_ids(part, nodes) for part in parts[::2]]
    return "".join(parts)


def name_agents_in_event(kind: str, agent: str | None, text: str, nodes: Mapping[str, Hashable]) -> str:
    """Return the text of a diagram's event with nodes for ids, but with any message as it was sent."""
    if agent is None or kind == "flood":
        return name_agents_in(text, nodes)
    if kind == "hold":  # stored as "BODY to RECEIVER"
        body, to, receiver = text.rpartition(" to ")
        return body + to + name_agents_in(receiver, nodes)
    return text


def _replace_ids(text: str, nodes: Mapping[str, Hashable]) -> str:
    agent_places = {k for match in _CALLED_AGENTS.finditer(text) for k in range(*match.span())}

    def rename(word: re.Match[str]) -> str:
        if word[0] not in nodes:
            return word[0]
        name = name_agent(word[0], nodes)
        is_ambiguous = _could_change_meaning(word[0], name) and word.start() not in agent_places
        is_named = word[0] in name and text.startswith(name, max(0, word.start() - name.find(word[0])))
        return word[0] if is_ambiguous or is_named else name

    return _WORD.sub(rename, text)


def _could_change_meaning(word: str, name: str) -> bool:
    """Return whether a name could spoil a sentence in which its id is a word. Mere accents cannot."""
    only_adds_accents = word.isalpha() and remove_accents(name) == word
    return bool(_ORDINARY_WORD.fullmatch(word)) and not only_adds_accents


def name_agents_in_check(check: Check, nodes: Mapping[str, Hashable]) -> Check:
    """Apply ``name_agents_in`` to what a check says."""
    if not nodes and not isinstance(check.flaw, UserText):
        return check
    flaw = check.flaw and name_agents_in(check.flaw, nodes)
    return replace(check, reason=name_agents_in(check.reason, nodes), flaw=flaw)


@contextmanager
def name_agents_in_errors(kind: type[Exception], nodes: Mapping[str, Hashable]) -> Iterator[None]:
    """Apply ``name_agents_in`` to an exception of this kind that leaves the block."""
    try:
        yield
    except kind as error:
        kept = list_user_texts(error) if nodes else []
        error.args = tuple(name_agents_in(x, nodes, kept) if isinstance(x, str) else x for x in error.args)
        raise
