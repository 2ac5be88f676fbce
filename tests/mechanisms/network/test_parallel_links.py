"""Test what a backbone's parallel links carry, and that the notice says so."""

import pytest

import vicinal

NODES = 'node [ id 0 label "A" ] node [ id 1 label "B" ] node [ id 2 label "C" ]'
EDGES = " ".join(f"edge [ source {a} target {b} capacity 10 ]" for a, b in [(0, 1), (1, 0), (1, 2)])


@pytest.mark.parametrize(
    ("name", "text", "capacity"),
    [
        ("links.csv", "from,to,capacity\nA,B,10\nA,B,10\nB,C,9\n", 20),
        ("links.gml", f"graph [ directed 0 multigraph 1 {NODES} {EDGES} ]", 20),
        ("links.csv", "from,to,capacity\nA,B,10\nB,A,10\nB,C,9\n", 10),
    ],
    ids=["parallel", "reversed-without-direction", "two-directions"],
)
def test_the_notice_says_whether_capacities_were_added(name, text, capacity, tmp_path):
    (tmp_path / name).write_text(text)
    flows = {key: {"from": "A", "to": "B"} for key in "fg"}
    result = vicinal.run(
        {"topology": {"links": "hub"}},
        "unicast",
        utilities={key: {"family": "log", "w": 1} for key in flows},
        environment={"backbone": {"file": str(tmp_path / name)}, "flows": flows},
        lockstep=True,
        out=False,
    )
    assert result.allocation["f"] == pytest.approx([capacity / 2], rel=1e-4)
    said = " ".join(result.notices)
    assert ("capacities added" in said, "taken as one" in said) == (capacity == 20, capacity == 10)
