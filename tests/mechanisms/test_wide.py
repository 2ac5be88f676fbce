"""Test every mechanism on a problem with many goods, alternatives, links, types or periods."""

import pytest

import vicinal
from benchmarks.wide import PROBLEMS
from vicinal._caller.request import limits as _limits
from vicinal._results.record.measurements import parquet
from vicinal.broker import codec
from vicinal.interface import plugins
from vicinal.topologies._loading import sizes as _sizes
from vicinal.topologies._python_api import from_python

# The size of each mechanism's test problem, as (number of agents, width). The width is the number of goods,
# alternatives, links, types or periods. It is below 96 only where the mechanism allows no more or the test
# would be slow.
SIZES = {
    **dict.fromkeys(("private-goods", "public-goods", "summary", "price-search", "peak-price"), (3, 96)),
    **dict.fromkeys(("consensus", "consensus-set", "consensus-minimum", "apex-voting"), (3, 300)),
    **dict.fromkeys(("trading-post", "maxmin", "clearing", "apex-allocation"), (3, 96)),
    **dict.fromkeys(("unicast", "multicast", "linear"), (2, 16)),
    **dict.fromkeys(("clarke", "proportional", "apex-matching"), (2, 32)),
    "fair": (3, 2),
    "fair-bayesian": (2, 12),
    "proportional-gossip": (2, 8),
    "proportional-network": (2, 8),
    "dynamic-game": (2, 12),
}


def test_every_mechanism_has_a_wide_problem():
    assert set(plugins.mechanism_names()) <= set(SIZES)


@pytest.mark.extended(but=["consensus-minimum"])
@pytest.mark.parametrize("name", SIZES)
def test_a_wide_problem_passes_its_checks_within_the_estimated_bounds(tmp_path, monkeypatch, name):
    sizes, counts, encode = [], [], codec.encode

    def encode_and_measure(*arguments):
        sizes.append(len(payload := encode(*arguments)))
        return payload

    monkeypatch.setattr(codec, "encode", encode_and_measure)
    with _sizes.install_size_check(lambda spec, size, unbuilt: counts.append(size), again=True):
        loaded = from_python.scenario_from_arguments(PROBLEMS[name](*SIZES[name])["source"])
    result = vicinal.run(loaded, virtual=True, plot=False, out=tmp_path / "run")
    assert result.passed, result.verdict
    record = parquet.read_record(tmp_path / "run")
    assert len(record) or loaded.family.may_skip_measurements(loaded.rules)

    # The problem's size (agents, edges and so on) is counted before the scenario is fully built. No early
    # count may exceed the final one. The message size and column count estimated from these counts must not
    # exceed those of the actual run.
    for count in counts:
        for field in ("agents", "edges", "degree", "numbers"):
            assert getattr(count, field) <= getattr(counts[-1], field), field
        found = _limits.estimate_run_memory(loaded.spec, count, _limits.ExecutionMode("virtual"))
        assert found.message <= max(sizes)
        assert found.columns <= len(record.names)
