"""Explain why the graph of a matrix without names has no node 0."""

import re
from typing import TYPE_CHECKING

from pydantic import ValidationError

from vicinal.interface.errors import Invalid
from vicinal.topologies._loading.graph_building import read_topology_file
from vicinal.topologies._loading.label_notices import describe_counting_from_one
from vicinal.topologies.model import FileTopology

if TYPE_CHECKING:
    from pathlib import Path

# A refusal that names 0, as a key or a value, and goes on to say that the graph lacks it.
_MISSING_ZERO = re.compile(
    r"(?<![\w\[])(?<!\d\.)0(?![\w.\]]).*(no such agent|not a node|expected one of 1\b)"
)


def explain_missing_zero(refusal: str, topology: object, folder: Path) -> str:
    """Add the cause to a refusal of the node 0, if the section ``topology`` names a matrix without names."""
    if not _MISSING_ZERO.search(refusal):
        return refusal
    try:
        section = FileTopology.model_validate(topology)
        counts_from_one = read_topology_file(section, folder).counts_from_one
    except ValidationError, Invalid:  # the graph is no file, or the problem is in that file
        return refusal
    return f"{refusal}\n{describe_counting_from_one(section.file)}" if counts_from_one else refusal
