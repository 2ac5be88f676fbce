"""Run the example scripts for convex agents, and compare their results with independent ones."""

import runpy
import sys

import cvxpy as cp
import numpy as np
import pandas as pd
import pytest
from rich.console import Console

import vicinal
from tests.docs.blocks import DOCS
from tests.mechanisms.convex.reference import model_device, solve_centrally
from tests.mechanisms.convex.test_bills import follow
from vicinal._show.result_table import print_result

DAY = [f"26.07.2016 {k // 4:02}:{k % 4 * 15:02}" for k in range(96)]
# A synthetic power grid in the format of the SimBench data set. A transformer feeds bus 1, and a line
# connects bus 1 to bus 2. The solar panel at bus 2 produces only from 12:00 to 13:00.
GRID = {
    "Line": ["id;nodeA;nodeB;type;subnet", "l;LV Bus 1_1;LV Bus 2_1;thin;LV1.101"],
    "LineType": ["id;iMax", "thin;10"],
    "Transformer": ["id;nodeLV;type;subnet", "t;LV Bus 1;small;LV1.101", "u;LV Bus 9;small;LV2.101"],
    "TransformerType": ["id;sR", "small;0.016"],
    "Load": ["id;node;profile;pLoad;subnet", "h;LV Bus 1;H0;0.004;LV1.101"],
    "RES": ["id;node;profile;pRES;subnet", "p;LV Bus 2;PV;0.02;LV1.101"],
    "Storage": ["id;node;eStore;sR;etaStore;subnet", "s;LV Bus 2;0.01;0.003;1;LV1.101"],
    "LoadProfile": ["time;H0_pload", "25.07.2016 23:45;9", *(f"{time};0.5" for time in DAY)],
    "RESProfile": ["time;PV", *(f"{time};{int(' 12:' in time)}" for time in DAY)],
}


@pytest.fixture
def run_example(monkeypatch):
    monkeypatch.setattr(sys, "argv", ["example"])
    run = vicinal.run
    monkeypatch.setattr(vicinal, "run", lambda *given, **options: run(*given, **options | {"plot": False}))
    return lambda name: runpy.run_path(str(DOCS / "examples" / "convex" / f"{name}.py"))


def test_the_garage_keeps_its_limit_at_the_least_cost(run_example, capsys):
    names = run_example("garage")
    assert "scheduled: peak 40 kW" in capsys.readouterr().out
    best = solve_centrally(names["environment"] | {"agents": names["VEHICLES"]})
    assert names["result"].cost == pytest.approx(best, rel=2e-6)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.filterwarnings("ignore:the matrix subclass:PendingDeprecationWarning")
def test_nodal_prices_match_pypower(run_example):
    pytest.importorskip("pypower")
    names = run_example("power_flow")
    assert np.ptp(names["prices"]) > 0.2  # a line is congested
    assert names["prices"] == pytest.approx(names["reference"]["bus"][:, names["LAM_P"]], abs=1e-5)
    assert names["result"].cost == pytest.approx(names["reference"]["f"], rel=1e-7)


def test_the_feeder_stores_what_its_line_cannot_carry(run_example, tmp_path, monkeypatch):
    folder = tmp_path / "simbench" / "networks" / "1-complete_data-mixed-all-2-sw"
    folder.mkdir(parents=True)
    (tmp_path / "simbench" / "__init__.py").touch()
    for name, lines in GRID.items():
        (folder / f"{name}.csv").write_text("\n".join(lines))
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "simbench", raising=False)
    result, rating = run_example("feeder")["result"], 3**0.5 * 4
    assert result.loads["bus1-bus2"][12] == pytest.approx(-rating, abs=1e-4)
    # The load consumes 48 kWh. The solar panel supplies as much of that as the line can carry in one hour,
    # plus 3 kWh that are stored in the battery first. The rest is bought at the tariff of 0.25.
    assert result.cost == pytest.approx(0.25 * (48 - rating - 3) + 0.02 * 6, abs=1e-4)


def read_street(folder):
    """Return the tariff and each household's devices, read without the code under test."""
    tariff = pd.read_csv(folder / "prices.csv").iloc[48:144, 1].to_numpy() / 1000 + 0.18
    households = {}
    for _, row in pd.read_excel(folder / "households.xlsx").iterrows():
        device = row.dropna().to_dict()
        name = device.pop("household")
        for key, cell in device.items():
            if str(cell).endswith(".csv"):
                device[key] = pd.read_csv(folder / cell)[f"{name} (kW)"].tolist()
            elif key in ("arrive", "depart"):
                device[key] = (cell.hour - 12) % 24 * 4 + cell.minute // 15
        households.setdefault(name, []).append(device)
    return tariff, households


@pytest.mark.extended("takes over a quarter of a second")
def test_the_street_gets_the_bills_of_an_independent_model(capsys):
    folder = DOCS / "examples" / "convex" / "street"
    result = vicinal.run(folder / "street.toml", lockstep=True, plot=False)
    tariff, households = read_street(folder)
    uses, _, rules = zip(*(model_device(devices, 96, 0.25) for devices in households.values()), strict=True)
    costs = [(0.08 * cp.sum(use) + (tariff - 0.08) @ cp.pos(use)) / 4 for use in uses]
    upper, lower = sum(uses) <= 30, sum(uses) >= -15
    problem = cp.Problem(cp.Minimize(sum(costs)), [upper, lower, *(rule for some in rules for rule in some)])
    least = problem.solve(solver="CLARABEL", tol_gap_abs=1e-10, tol_gap_rel=1e-10, tol_feas=1e-10)
    price, mean = upper.dual_value - lower.dual_value, sum(uses).value / 12
    expected = [cost.value + price @ (use.value - mean) for cost, use in zip(costs, uses, strict=True)]
    bills, periods = result.to_frame("pandas", of="bill"), result.to_frame("pandas", of="period")
    assert result.verdict == "kept"
    assert bills["total"].sum() == pytest.approx(least, rel=1e-6)
    assert list(bills.set_index("agent")["total"][list(households)]) == pytest.approx(
        expected, abs=1e-6 * least
    )
    stored = follow(households["Engel"][-1], periods["use.Engel.battery"] / 4)
    assert -1e-6 <= stored.min() <= stored.max() <= 10 + 1e-6
    assert (periods["time"][48], "use.Müller.vehicle" in periods) == ("2027-04-15 00:00+02:00", True)
    print_result(result, Console(width=100), agents=True)
    assert max(map(len, capsys.readouterr().out.splitlines())) <= 100
