"""Test the figures and tables for runs in which the agents' preferences are convex programs."""

import pytest

import vicinal
from tests.mechanisms.convex import instances
from tests.mechanisms.convex.test_clearing import STREET, both_rules, run
from vicinal._cli.entry_point import main
from vicinal.errors import UserError


@pytest.mark.extended("draws figures")
@both_rules
def test_the_figure_shows_uses_prices_and_convergence(rule):
    loads, prices, convergence = run(STREET, {"mechanism.prices": rule}).plot().axes
    assert loads.patches[2].get_data().values == pytest.approx([7, 10, 10], abs=1e-4)
    assert prices.patches[0].get_data().values == pytest.approx([0, 0.2, 0.1], abs=1e-4)
    errors = convergence.lines[0].get_ydata()
    assert errors[-1] <= 1e-6 < errors[0]


@pytest.mark.extended("draws figures")
def test_every_limit_can_be_drawn(tmp_path):
    environment = instances.fleet(8, 6, room=4.0)
    environment["limits"] |= {f"plug/{i}": {"agents": [i], "upper": 5} for i in environment["agents"]}
    result = run(instances.scenario(environment), out="run")
    panels = result.plot(what=[f"loads:{name}" for name in result.loads]).axes
    for axes, (name, load) in zip(panels, result.loads.items(), strict=True):
        top = axes.patches[5 if name == "transformer" else 0]
        assert top.get_data().values == pytest.approx(load)
    assert main(["plot", "run", "--what", "prices:plug/ev07"]) == 0
    assert (tmp_path / "run" / "prices-plug-ev07.png").is_file()
    with pytest.raises(UserError, match="did you mean loads:transformer"):
        result.plot(what="loads:transfomer")


def test_compare_runs_both_rules_on_a_table_of_devices():
    devices = {0: {"device": "generator", "high": 9, "quadratic": 1}, 1: {"device": "load", "power": 7}}
    rules = {rule: {"name": "clearing", "prices": rule} for rule in ("newton", "admm")}
    table = vicinal.compare(
        [(0, 1)], {**rules, "summary": "summary"}, utilities=devices, capacities=[4], lockstep=True
    )
    assert list(table["welfare"])[:2] == pytest.approx([-9, -9], abs=1e-4)


def test_show_lists_the_devices(capsys):
    assert main(["show", STREET]) == 0
    assert "car  device vehicle  power" in capsys.readouterr().out


def test_an_agent_keeps_its_colour_in_all_charts():
    result = run(STREET, {"environment.limits.plug": {"agents": ["van"], "upper": 20}})
    all_three, van = result.plot(what=["loads:transformer", "loads:plug"]).axes
    assert van.patches[0].get_facecolor() == all_three.patches[2].get_facecolor()


@pytest.mark.extended("draws figures")
def test_deviate_keeps_its_numbers_whole_in_a_narrow_terminal(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "66")
    assert main(["deviate", STREET, "--agent", "van", "--strategy", "overstate", "--size", "1.5"]) == 0
    assert "…" not in capsys.readouterr().out
