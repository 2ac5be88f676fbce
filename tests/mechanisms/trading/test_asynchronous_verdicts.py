"""Test that an asynchronous run of the trading post fails if its outcome is far from the equilibrium."""

from dataclasses import replace

import pytest

import vicinal


@pytest.mark.extended("takes over a quarter of a second")
def test_a_large_error_fails_although_it_has_no_guarantee(tmp_path):
    result = vicinal.run(
        "trading-links-10",
        overrides=['synchrony.mode="free"'],
        virtual=True,
        plot=False,
        out=tmp_path / "run",
    )

    def verdicts(**numbers):
        checks = result.family.checks(replace(result, numbers={**result.numbers, **numbers}))
        return [check.verdict for check in checks if check.name in ("efficiency", "best-deviation")]

    assert verdicts() == ["shown", "shown"]
    assert verdicts(missing=0.01) == ["fail", "shown"]
    assert verdicts(regret=0.01) == ["shown", "fail"]
