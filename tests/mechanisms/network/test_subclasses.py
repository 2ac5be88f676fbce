"""Test scenarios that name a user's subclass of a network mechanism."""

import pytest

import vicinal
from tests.results.judge.altered_runs import build_scenario
from vicinal._cli.entry_point import main


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("base", "subclass"),
    [("unicast", "Unicast"), ("linear", "Linear"), ("multicast", "Renamed")],
)
def test_a_subclass_has_the_rules_of_its_base(base, subclass, tmp_path):
    def run(name, folder):
        overrides = {"mechanism.name": name}
        return vicinal.run(build_scenario(base), overrides=overrides, lockstep=True, plot=False, out=folder)

    own = run(f"tests.mechanisms.network.subclasses:{subclass}", tmp_path / "own")
    bundled = run(base, tmp_path / "bundled")
    assert own.passed
    assert ("own" in [check.name for check in own.checks]) == (subclass == "Renamed")
    assert (own.allocation, own.taxes) == (bundled.allocation, bundled.taxes)
    assert main(["check", str(own.run_dir)]) == 0
