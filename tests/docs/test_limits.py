"""Test that the manual lists every limit that the code enforces, with its correct value.

Bounds on scenario keys need no entry, because the scenario reference shows them.
"""

import ast
import re
import sys

import pytest

from tests.docs.blocks import DOCS, ROOT

sys.path.insert(0, str(DOCS / "generate"))
import size_limits

# These constants need no entry in docs/generate/size_limits.txt. They bound a data format or an internal
# search, and do not restrict the user's input.
NOT_LIMITS = {
    ("vicinal/mechanisms/apex/_protocol/optimal_assignment.py", "MAX_EXACT_WEIGHT"),
    ("vicinal/mechanisms/network/_scenario/rules.py", "MAX_STEP_BY_PRICE_RULE"),
    ("vicinal/_deploy/compose/memory_limits.py", "_MIN_LIMIT_MIB"),
    ("vicinal/runner/_launch/restart_broker.py", "MAX_STORE_MOVES"),
    ("vicinal/_studies/simulate/invariant_checker.py", "MAX_VIOLATIONS"),
    ("topologies/_graphs/generators.py", "MAX_EXPECTED_ISOLATED"),
    ("vicinal/_standing/member/inputs.py", "_MAX_UNIX_TIME"),
    ("broker/codec.py", "COUNT_LIMIT"),
    ("vicinal/_results/record/measurements/batch.py", "_MAX_ROUND"),
    ("vicinal/mechanisms/dynamic/_experiments/reproduction/learning.py", "MAX_REACHABLE_BELIEFS"),
}
LIMIT = re.compile(r"MOST|MAX|LIMIT|LARGEST|LONGEST|DEEPEST")


def find_limits(tree):
    """Yield the module's constants that occur in the condition of an ``if`` that raises."""
    assigned = (node.targets[0] for node in tree.body if isinstance(node, ast.Assign))
    defined = {target.id for target in assigned if isinstance(target, ast.Name)}
    for node in ast.walk(tree):
        if isinstance(node, ast.If) and any(isinstance(line, ast.Raise) for line in node.body):
            names = {name.id for name in ast.walk(node.test) if isinstance(name, ast.Name)}
            yield from filter(LIMIT.search, names & defined)


def test_the_generated_page_shows_the_values():
    page = size_limits.page()
    assert "| bytes of a message | 1,048,576 | `broker/codec.py:SIZE_LIMIT` |" in page
    assert "| 2^1000 |" in page
    assert "| 1e+30 |" in page


@pytest.mark.extended("takes over a quarter of a second")
def test_every_limit_in_the_code_is_documented():
    found = {
        (path.relative_to(ROOT).as_posix(), name)
        for folder in ("broker", "node", "topologies", "vicinal")
        for path in (ROOT / folder).rglob("*.py")
        if re.search(rf"\n\w*({LIMIT.pattern})\w* = ", text := path.read_text("utf-8"))
        for name in find_limits(ast.parse(text))
    }
    assert ("broker/codec.py", "SIZE_LIMIT") in found
    assert ("vicinal/_studies/sweep/planning/grid.py", "MAX_CELLS") in found
    assert ("vicinal/mechanisms/vcg/_plugin.py", "MAX_VCG_ECONOMIES") in found
    listed = {tuple(line.partition("  ")[0].split(":")) for line in size_limits.LINES}
    assert sorted(found - listed - NOT_LIMITS) == [], "add these to docs/generate/size_limits.txt"
