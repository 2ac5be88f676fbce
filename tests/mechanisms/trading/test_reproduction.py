"""Test that ``vicinal reproduce trading-post`` evaluates the paper's claims from recorded runs."""

import json

from vicinal._cli.entry_point import main


def test_claims_are_judged_from_recorded_runs(tmp_path, capsys):
    out = tmp_path / "out"
    assert main(["reproduce", "trading-post", "--quick", "--quiet", "--json", "--out", str(out)]) == 0
    told = json.loads(capsys.readouterr().out)
    assert [line["claim"] for line in told["lines"] if line["verdict"] != "same"] == [
        "every equilibrium is optimal"
    ]
    assert all((out / name).is_file() for name in ("lies.png", "price-curves.png"))
    # Alter one stored result and evaluate the runs again. The comparison with the paper must now fail.
    path = out / "rho-0-truth" / "result.json"
    changed = json.loads(path.read_text("utf-8"))
    changed["allocation"]["a4"] = [0.5]
    path.write_text(json.dumps(changed), "utf-8")
    assert main(["reproduce", "trading-post", "--from", str(out), "--quiet", "--json"]) == 1
