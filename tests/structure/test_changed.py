"""Test that `make test-changed` finds the tests of a source file."""

import pytest

from tests.changed import ELSEWHERE, ROOT, find_tests


def test_the_paths_without_a_mirror_image_exist():
    paths = [*ELSEWHERE, *(f"tests/{tests}" for tests in ELSEWHERE.values())]
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("node/_driver/agent.py", {"node/driver"}),
        ("vicinal/runner/_sweep/grid.py", {"runner/sweep"}),
        ("vicinal/runner/_virtual/world.py", {"runner/simulate"}),
        ("vicinal/mechanisms/trading/mechanism.py", {"mechanisms/trading", "mechanisms/test_vectorised.py"}),
    ],
)
def test_a_source_file_leads_to_its_tests(source, expected):
    assert {path.relative_to("tests").as_posix() for path in find_tests(source)} == expected
