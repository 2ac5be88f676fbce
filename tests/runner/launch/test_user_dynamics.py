"""Tests of a custom learning dynamic with real processes."""

import pytest

from tests.runner.launch.commands import NO_PLOT
from tests.runner.test_user_dynamics import write


@pytest.mark.extended("starts real processes")
def test_agent_processes_find_a_local_dynamic_and_match_the_virtual_run(vicinal, tmp_path):
    path, name = write(tmp_path)
    over_processes = vicinal(
        "run", path, "--hosts", "2", "--quiet", "--json", NO_PLOT, "--out", tmp_path / "run"
    )
    assert over_processes.code == 0, over_processes.err
    # The run directory contains a copy of the class, so it can be rerun without the original files.
    path.unlink()
    (tmp_path / f"{name}.py").unlink()
    again = vicinal("run", tmp_path / "run" / "resolved.json", "--virtual", "--quiet", "--json", NO_PLOT)
    assert again.code == 0, again.err
    for same in ("allocation", "prices", "taxes", "rounds"):
        assert over_processes.json()[same] == again.json()[same]
