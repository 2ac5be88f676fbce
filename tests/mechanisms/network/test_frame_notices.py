"""A backbone's frame gives the notices of its file."""

import pandas as pd
import pytest

from vicinal import ScenarioError
from vicinal.topologies._python_api.from_python import scenario_from_arguments

FLOWS = {name: {"from": "A", "to": "C", "family": "log", "w": 1} for name in "xy"}


def list_notices(backbone, flows=FLOWS):
    environment = {"backbone": backbone, "flows": flows}
    loaded = scenario_from_arguments({"topology": {"links": "hub"}}, "unicast", environment=environment)
    return [note.split("; ")[1:] for note in loaded.notes]  # without the source's name and layout


@pytest.mark.parametrize(
    ("text", "keys", "is_clear"),
    [
        ("from,to,bw\nA,B,10\nB,C,50\n", {"capacity": 5}, False),
        ("from,to,capacity\nA,B,10\nB,A,10\nB,C,50\n", {}, False),
        ("u,v,oneway,capacity\nA,B,False,10\nB,A,False,10\nB,C,True,50\n", {}, False),
        ("from,to,capacity,km\nA,B,10,1\nB,C,50,2\n", {"route_by": "km"}, True),
        ("from,to,capacity,in_service\nA,B,10,True\nB,C,50,True\n", {}, True),
    ],
)
def test_a_frame_has_the_notices_of_its_file(text, keys, is_clear, tmp_path):
    (file := tmp_path / "links.csv").write_text(text)
    of_file = list_notices({"file": str(file), **keys})
    assert bool(of_file) != is_clear
    assert list_notices({"edges": pd.read_csv(file), **keys}) == of_file


def test_listed_edges_are_as_their_author_means_them():
    assert not list_notices(
        {"edges": [["A", "B"], ["A", "B"], ["B", "C"]], "capacity": 5, "multigraph": True}
    )


def test_a_frame_in_place_of_the_file_of_flows_is_refused_with_advice_that_works():
    backbone, frame = {"edges": [["A", "C", 5]]}, pd.DataFrame.from_dict(FLOWS, orient="index")
    with pytest.raises(ScenarioError, match=r"environment\.flows\.file: got a frame; .* as flows itself"):
        list_notices(backbone, {"file": frame})
    assert not list_notices(backbone, frame)
