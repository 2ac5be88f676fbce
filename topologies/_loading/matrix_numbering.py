"""Explain why the graph of a matrix without names has no node 0."""

from typing import TYPE_CHECKING

from pydantic import ValidationError

from vicinal.interface.errors import Invalid, ScenarioError
from vicinal.topologies._loading.graph_building import read_topology_file
from vicinal.topologies._loading.label_notices import describe_counting_from_one
from vicinal.topologies.model import FileTopology

if TYPE_CHECKING:
    from pathlib import Path


def explain_missing_zero(error: ScenarioError, topology: object, folder: Path) -> None:
    """Add the cause to a refusal of the node 0, if the section ``topology`` names a matrix without names."""
    if all(problem._unknown_agent != "0" for problem in error._problems):
        return
    try:
        section = FileTopology.model_validate(topology)
        counts_from_one = read_topology_file(section, folder).counts_from_one
    except ValidationError, Invalid:  # the graph is no file, or the problem is in that file
        return
    if counts_from_one:
        error._append(f"\n{describe_counting_from_one(section.file)}")
