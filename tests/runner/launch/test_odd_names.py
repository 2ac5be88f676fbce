"""Test that agents may be called "recorder", "observer" or "host-0", like the run's own broker users."""

import pyarrow.parquet as parquet
import pytest

from vicinal import run

NAMES = ["recorder", "observer", "host-0"]


@pytest.mark.extended("starts real processes")
def test_run_is_recorded_when_agents_are_named_like_broker_users(tmp_path):
    warnings = []
    topology = f"topology={{nodes={NAMES}, edges=[{NAMES[:2]}, {NAMES[1:]}]}}"
    run(
        "consensus-minimum-ring-100",
        overrides=[topology.replace("'", '"')],
        out=tmp_path / "run",
        plot=False,
        warn=warnings.append,
    )
    assert warnings == []
    rows = parquet.read_table(tmp_path / "run" / "telemetry.parquet").to_pylist()
    assert {row["agent"] for row in rows} == set(NAMES)
