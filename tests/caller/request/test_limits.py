"""Test that a run which would exceed the available memory or a size limit is refused before its scenario
is built, and that other runs are accepted.
"""

import resource

import pytest

import vicinal
from benchmarks import wide
from vicinal._base.system import memory
from vicinal._caller.request import limits as _limits
from vicinal._cli.entry_point import main
from vicinal._deploy.compose.memory_limits import MemoryLimits, compute_memory_limits
from vicinal.errors import RunFailed, UserError
from vicinal.mechanisms import Footprint
from vicinal.mechanisms.goods.mechanism import PrivateGoodsMechanism
from vicinal.runner import api
from vicinal.topologies import ScenarioError, load_scenario, scenario
from vicinal.topologies._files import graph_tables
from vicinal.topologies._files.graph_data import UnreadableFile
from vicinal.topologies._loading import sizes
from vicinal.topologies._python_api import from_python

GIB = 1 << 30
COMPLETE = ["--set", "topology.generator=complete", "--set", "topology.agents=4000"]
LARGE = ["binary-tree-31", "--set", "topology.agents=30000"]


@pytest.fixture(autouse=True)
def small_machine(monkeypatch, tmp_path):
    monkeypatch.setenv("VICINAL_MEMORY", "3G")
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def nothing_is_built(monkeypatch):
    for name in ("build_any_graph", "reuse_or_build_graph"):
        monkeypatch.setattr(scenario, name, lambda *_: pytest.fail("the graph was built"))


@pytest.mark.usefixtures("nothing_is_built")
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["run", *LARGE, "--lockstep"], 'is available (VICINAL_MEMORY=3G); mechanism.name = "summary"'),
        (["run", *LARGE, "--virtual"], "private-goods with 30,000 agents needs about"),
        (["run", *LARGE, "--hosts", "2"], "VICINAL_MEMORY=unlimited"),
        (["sweep", "binary-tree-31", "--grid", "topology.agents=30000"], "30,000 agents needs about"),
        (["run", "summary-tree-31", "--set", "topology.agents=3000"], "share processes with --hosts"),
        (["run", "summary-tree-31", "--lockstep", *COMPLETE], "summary with 4,000 agents needs about"),
        (["run", "public-tree-31", "--lockstep", "--set", "environment.features=10000"], "is 1,048,576"),
        (["run", "summary-public-63", "--virtual", "--set", "environment.features=5000"], "record.every = 0"),
        (
            [
                "run",
                "apex-voting-31",
                "--virtual",
                "--set",
                "topology.agents=99999",
                "--set",
                "mechanism.rounds=99999",
            ],
            "lower mechanism.rounds",
        ),
        (
            ["show", "consensus-ratio-tree-31", "--set", "environment.shape=[99999, 99999]"],
            "loading 31 agents",
        ),
    ],
)
def test_a_command_refuses_in_one_line(capsys, tmp_path, arguments, expected):
    assert main(arguments) == 2
    (line,) = (line for line in capsys.readouterr().err.splitlines() if not line.startswith("starting"))
    assert expected in line
    assert not list(tmp_path.iterdir())


@pytest.mark.usefixtures("nothing_is_built")
def test_bayesian_taxes_for_many_types_are_refused():
    with pytest.raises(ScenarioError, match="use fewer types"):
        vicinal.run(**wide.build_types("fair-bayesian", 100, 10), lockstep=True)


def test_a_full_matrix_is_refused_before_it_is_parsed(monkeypatch):
    monkeypatch.setattr(graph_tables, "MAX_EDGES", 1000)
    path = "".join(" ".join(str(int(abs(i - j) == 1)) for j in range(60)) + "\n" for i in range(60))
    assert len(graph_tables.read_graph_table(path).links) == 118
    monkeypatch.setattr(graph_tables, "split_into_rows", lambda *_, **__: pytest.fail("the table was parsed"))
    with pytest.raises(UnreadableFile, match="more than 1000 edges"):
        graph_tables.read_graph_table(("0.5," * 59 + "2\n") * 60)


@pytest.mark.extended("takes over a quarter of a second")
def test_lockstep_is_not_refused_for_messages_that_it_does_not_encode(monkeypatch):
    monkeypatch.setenv("VICINAL_MEMORY", "unlimited")
    loaded = from_python.scenario_from_arguments(wide.build_items(250, 1000)["source"])
    _limits.require_within_limits(loaded, _limits.ExecutionMode("lockstep"))
    with pytest.raises(UserError, match="messages of at least"):
        _limits.require_within_limits(loaded, _limits.ExecutionMode("virtual"))


def build_items_with(agents, items, **environment):
    source = wide.build_items(agents, items)["source"]
    source["environment"] |= environment
    return source


HALF_FORBIDDEN = {
    agent: [str(item + 1) for item in range(k % 2, 150, 2)] for k, agent in enumerate(wide.name_agents(150))
}
CUT_SHORT = {"mechanism": {"rounds": 5000}, "stopping": {"max_rounds": 5}}


@pytest.mark.parametrize(
    ("source", "peak"),
    [
        (wide.build_items(40, 600)["source"] | {"mechanism": {"rounds": 4}}, 32),
        (wide.build_items(30, 1000, total=True)["source"], 61),
        (wide.build_partners(5, 300)["source"], 46),
        (wide.build_items(100, 100)["source"] | CUT_SHORT, 6),
        (build_items_with(30, 1000, capacities=[1] * 30 + [0] * 970), 6),
        (build_items_with(150, 150, forbidden=HALF_FORBIDDEN) | {"mechanism": {"rounds": 4}}, 13),
    ],
    ids=["many items", "total", "unequal sides", "cut short", "closed items", "forbidden pairs"],
)
def test_an_assignment_is_refused_only_well_below_its_peak(monkeypatch, source, peak):
    # The peaks are in MiB, and were measured with benchmarks.memory.measure_here.
    loaded, execution = from_python.scenario_from_arguments(source), _limits.ExecutionMode("lockstep")
    monkeypatch.setenv("VICINAL_MEMORY", f"{0.75 * peak}M")
    _limits.require_within_limits(loaded, execution)
    monkeypatch.setenv("VICINAL_MEMORY", f"{0.2 * peak}M")
    with pytest.raises(UserError, match="agents needs about"):
        _limits.require_within_limits(loaded, execution)


def test_only_the_lower_estimate_refuses_and_the_override_lifts_it(monkeypatch):
    loaded = load_scenario("binary-tree-31", ["topology.agents=1000", "record.every=0"])
    execution, warnings = _limits.ExecutionMode("lockstep"), []
    found = _limits.estimate_run_memory(
        loaded.spec, sizes.measure_size(loaded.graph, loaded.private), execution
    )
    monkeypatch.setenv("VICINAL_MEMORY", f"{(found.least >> 20) + 1}M")
    _limits.require_within_limits(loaded, execution, warnings.append)
    assert "may run out of memory" in warnings.pop()
    monkeypatch.setenv("VICINAL_MEMORY", f"{found.least >> 20}M")
    with pytest.raises(UserError, match="1,000 agents needs about"):
        vicinal.run(loaded, lockstep=True)
    monkeypatch.setenv("VICINAL_MEMORY", "unlimited")
    _limits.require_within_limits(loaded, execution, warnings.append)
    assert not warnings
    monkeypatch.setenv("VICINAL_MEMORY", "lots")
    with pytest.raises(UserError, match="VICINAL_MEMORY=lots: expected a size"):
        _limits.require_within_limits(loaded, execution)


def test_a_subclass_with_another_protocol_does_not_inherit_the_estimate():
    class Inheriting(PrivateGoodsMechanism):
        protocols = {"rounds": "mine:protocol"}  # noqa: RUF012

    class Overriding(PrivateGoodsMechanism):
        def estimate_footprint(self, spec, size):
            return Footprint(agent=size.agents)

    loaded = load_scenario("star-9")
    size = sizes.measure_size(loaded.graph, loaded.private)
    assert _limits.estimate_footprint(loaded.spec, size, Inheriting()) == Footprint()
    assert _limits.estimate_footprint(loaded.spec, size, Overriding()) == Footprint(agent=9)


def test_check_counts_the_rows_of_the_record_first(monkeypatch, capsys):
    vicinal.run("binary-tree-31", lockstep=True, plot=False, out="run")
    monkeypatch.setenv("VICINAL_MEMORY", "0.2M")
    assert main(["check", "run"]) == 2
    assert "check the run on a machine with more memory" in capsys.readouterr().err


def test_a_memory_error_is_one_line(monkeypatch, capsys):
    def fail(*arguments, **options):
        raise MemoryError

    monkeypatch.setattr(api, "conclude_run", fail)
    with pytest.raises(RunFailed, match="out of memory"):
        vicinal.run("star-9", lockstep=True)
    monkeypatch.setattr(scenario, "reuse_or_build_graph", fail)
    assert main(["show", "star-9"]) == 2
    assert capsys.readouterr().err.count("\n") == 1


def test_containers_get_memory_from_the_estimate():
    def limits(agents, alternatives, rounds, *options):
        loaded = from_python.scenario_from_arguments(wide.build_vote(agents, alternatives, rounds)["source"])
        return compute_memory_limits(loaded, [[agent] for agent in loaded.agents], options)

    assert limits(3, 4, 20) == MemoryLimits(130, 1024, 256)
    assert limits(3, 1000, 30_000).agent > 8 * 1000 * 30_000 >> 20
    assert limits(3, 1000, 30_000, "200M").agent == 200


@pytest.mark.parametrize(
    ("trace", "least", "most"), [(False, 512, 512), (True, 512, 512), (1_000_000, 2 * 567, 4 * 567)]
)
def test_the_page_gets_memory_for_its_trace(trace, least, most):
    # The page's server was measured at 567 MB with a million entries.
    loaded = load_scenario("star-9", overrides={"record.trace": trace})
    assert least <= compute_memory_limits(loaded, [loaded.agents]).page <= most


@pytest.mark.parametrize(
    ("membership", "files", "available"),
    [
        (
            "0::/a/b",
            {"a/b/memory.max": "max", "a/memory.max": 2 * GIB, "a/memory.stat": f"anon {GIB}\nfile 9"},
            GIB,
        ),
        ("0::/on/the/host", {"memory.max": GIB, "memory.swap.max": 1024}, GIB + 1024),
        ("5:cpu:/\n4:memory:/a", {"memory/a/memory.limit_in_bytes": GIB}, GIB + 2048),
        ("0::/", {}, 8 * GIB + 2048),
    ],
)
def test_control_groups_limit_the_available_memory(monkeypatch, tmp_path, membership, files, available):
    swap = 0 if "a/memory.max" in files else 2
    files |= {"self/cgroup": membership, "meminfo": f"MemAvailable:  {8 << 20} kB\nSwapFree: {swap} kB"}
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{content}\n")
    monkeypatch.delenv("VICINAL_MEMORY")
    monkeypatch.setattr(memory, "PROC", tmp_path)
    monkeypatch.setattr(memory, "CGROUP", tmp_path)
    monkeypatch.setattr(resource, "getrlimit", lambda name: (resource.RLIM_INFINITY,) * 2)
    assert min(memory.find_memory_limits()).available == available


def test_the_address_space_limit_applies_to_each_process(monkeypatch, tmp_path):
    monkeypatch.delenv("VICINAL_MEMORY")
    monkeypatch.setattr(memory, "PROC", tmp_path)  # as on macOS
    monkeypatch.setattr(resource, "getrlimit", lambda name: (100 << 20,) * 2)
    loaded = load_scenario("binary-tree-31", ["topology.agents=100", f"environment.capacities={[1.0] * 300}"])
    _limits.require_within_limits(loaded, _limits.ExecutionMode("processes"))
    with pytest.raises(UserError, match=r"ulimit -[dv] is 100 MiB"):
        _limits.require_within_limits(loaded, _limits.ExecutionMode("lockstep"))
