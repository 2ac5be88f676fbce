"""Say where the labels of a user's data do not reach the code as nodes."""

import re
from collections.abc import Collection, Hashable, Mapping

from vicinal._base.notice import Notice
from vicinal.topologies._loading.node_names import walk_data

_NUMBER = re.compile(r"[-+]?[0-9]+(\.[0-9]*)?([eE][-+][0-9]+)?")
_TUPLE = re.compile(r"\(.*,.*\)")


def _give_notice(text: str) -> list[str]:
    return [Notice("lost-labels", text)]


def describe_file_nodes(
    file: str, nodes: Collection[Hashable], *, counts_from_one: bool = False
) -> list[str]:
    """Return a notice if a file's nodes differ from those that NumPy, pandas or networkx would give."""
    if counts_from_one:
        return _give_notice(describe_counting_from_one(file))
    if nodes and all(isinstance(node, str) and _spells_other_node(node) for node in nodes):
        return _give_notice(
            f"the nodes of {file} stay text, such as {next(iter(nodes))!r}; write whole numbers with at "
            "most 18 plain digits, or read the file yourself and pass a networkx graph"
        )
    return []


def describe_counting_from_one(file: str) -> str:
    """Say how the nodes of a matrix without names are numbered, and how to number them as NumPy does."""
    return (
        f"{file} is a matrix without names, so its nodes count from 1; to count from 0, load it yourself and "
        "pass the array"
    )


def _spells_other_node(name: str) -> bool:
    return float(name).is_integer() if _NUMBER.fullmatch(name) else bool(_TUPLE.fullmatch(name))


def describe_text_keys(data: Mapping[str, object], nodes: Collection[Hashable]) -> list[str]:
    """Return a notice if the keys of a table name integer nodes. ``data`` has TOML's values by their key."""
    names = {str(node) for node in nodes if type(node) is int}
    for key, value in data.items():
        for table in walk_data(value):
            if isinstance(table, dict) and table and names.issuperset(table):
                name = next(iter(table))
                return _give_notice(
                    f"{key}: TOML's keys are text, so your code finds the node {name} under {name!r}; "
                    "look up str(node), or write weights as in edges = [[1, 2, 0.5]] for config.in_edges"
                )
    return []
