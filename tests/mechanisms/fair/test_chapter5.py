"""Test ``vicinal reproduce chapter5``: matching claims, known discrepancies and use of the saved results."""

import json

import pytest

from vicinal._cli import entry_point
from vicinal.mechanisms.fair._experiments.reproduction import data_points


@pytest.fixture(scope="module")
def played(tmp_path_factory):
    """Run ``vicinal reproduce chapter5``, and return its exit code and output directory. Only the endpoints
    of each plotted curve and the points quoted in the thesis are computed.
    """
    out = tmp_path_factory.mktemp("chapter5") / "out"
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(data_points, "evenly_spaced", lambda largest, steps: [0.0, largest])
        code = entry_point.main(["reproduce", "chapter5", "--quick", "--quiet", "--out", str(out)])
    return code, out


def test_all_claims_match_except_the_known_differences(played):
    code, out = played
    assert code == 0
    claims = json.loads((out / "table.json").read_text())
    assert sum(claim["where"] == "Table 2" for claim in claims) == 15
    assert {claim["verdict"] for claim in claims if not claim["known"]} == {"same"}
    differ = [claim["claim"] for claim in claims if claim["known"]]
    assert differ == [
        "eps_max, by (5.20)",
        "H is stricter than A by nearly ten",
        "sigma of taxes, eps = 0",
        "sigma of taxes, eps = 0.025",
        "sigma of taxes, eps = 0.2",
        "sigma of peak-price taxes",
    ]
    assert sorted(path.name for path in out.glob("*.png")) == [f"figure-{n}.png" for n in (16, 17, 18)]


@pytest.mark.extended("draws figures")
def test_verdicts_come_from_the_record(played, capsys):
    _, out = played
    data = json.loads((out / points_file()).read_text())
    for point in data["points"]:
        if point["mechanism"] == "clarke":
            point["taxes"][1] += 1.0
    (out / points_file()).write_text(json.dumps(data))
    assert entry_point.main(["reproduce", "chapter5", "--from", str(out), "--json"]) == 1
    claims = json.loads(capsys.readouterr().out)["lines"]
    assert "VCG tax: high type" in [c["claim"] for c in claims if c["verdict"] == "differs"]


def points_file():
    from vicinal.mechanisms.fair._experiments.reproduction.chapter5 import POINTS_FILE

    return POINTS_FILE


@pytest.mark.parametrize("option", [("--seeds", "0-4"), ("--over", "broker")])
def test_options_without_a_meaning_here_are_refused(tmp_path, capsys, option):
    assert entry_point.main(["reproduce", "chapter5", *option, "--out", str(tmp_path / "out")]) == 2
    assert f"{' '.join(option)} is not supported: " in capsys.readouterr().err
