"""Test the loading of mechanisms from vicinal itself, from a scenario's folder and from other packages, and
the errors when loading fails.
"""

import shutil
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.runner.launch.commands import NO_PLOT
from vicinal._cli.entry_point import main
from vicinal.interface import plugins
from vicinal.mechanisms.testing import check_scenario, validator_fuzzing
from vicinal.mechanisms.testing.scenario_checks import _check_no_slow_imports
from vicinal.node._user_code.instance_caches import forget_instances
from vicinal.node.protocol import AgentConfig, Say
from vicinal.topologies import ScenarioError, bundled, load_scenario

OWN = Path(__file__).parent / "own"


def small(name, plain):
    """Return a built-in scenario's name, and settings that shrink it to a few agents and rounds. No settings
    are returned if shrinking would make the scenario invalid.
    """
    chosen = []
    if plain["topology"].get("agents", 0) > 9 and plain["topology"]["generator"] != "explicit":
        chosen.append("topology.agents=7")
        if "counts" in plain["environment"]:  # the numbers of agents of each type must add up to 7
            chosen.append("environment.counts=[5,2]")
        if "suppliers" in plain["environment"]:
            chosen += ["environment.consumers=4", "environment.suppliers=3"]
        # Set the fairness weight eps to 1. With so few agents and a larger weight, taxes may be unable to
        # make the agents report truthfully.
        if "eps" in plain.get("mechanism", {}):
            chosen.append("mechanism.eps=1.0")
    if "rounds" in plain.get("mechanism", {}):
        chosen.append("mechanism.rounds=20")
    try:
        load_scenario(name, chosen)
    except ScenarioError:
        return name, ()
    return name, tuple(chosen)


def smallest():
    """Return, for each mechanism, its smallest built-in scenario and the overrides that shrink it further."""
    found = {}
    for name, _, path in bundled():
        plain = tomllib.loads(Path(path).read_text("utf-8"))
        kind = plain["environment"].get("kind", plugins.DEFAULT_PLUGIN_NAME)
        played = plain.get("mechanism", {}).get("name") or plugins.environment(kind).mechanism
        agents = int("".join(c for c in name.rpartition("-")[2] if c.isdigit()) or 99)
        odd = plain.get("synchrony", {}).get("mode") == "free" or "strategic" in name or "leaving" in name
        if not odd and agents < found.get(played, (1000,))[0]:
            found[played] = (agents, small(name, plain))
    return {played: chosen for played, (_, chosen) in sorted(found.items())}


# Skip multicast: its equilibria take longest to find, and tests/mechanisms/network covers them.
CHOSEN = [chosen for played, chosen in smallest().items() if played != "multicast"]


@pytest.mark.extended(but=["gossip-directed-4"])
@pytest.mark.parametrize(("name", "overrides"), CHOSEN, ids=[name for name, _ in CHOSEN])
@pytest.mark.vicinal_unchecked
def test_bundled_mechanism_passes_the_conformance_checks(name, overrides, caplog):
    check_scenario(load_scenario(name, overrides), storms=2).raise_if_broken()
    # The kit lets the first agent lie, and in this network that is an edge without a private input.
    assert ("not checked: " in caplog.text) == (name == "two-sided-network-15")


def test_every_mechanism_has_a_bundled_scenario():
    classes = {"vicinal.mechanisms:Budgeting", "vicinal.mechanisms:FairSharing"}
    assert set(smallest()) == set(plugins.mechanism_names()) | classes


@pytest.fixture
def beside(tmp_path):
    """Return the path of a scenario file whose folder also contains a user-defined mechanism."""
    return shutil.copytree(OWN, tmp_path / "own") / "road.toml"


@pytest.mark.extended("draws figures")
def test_local_mechanism_has_all_features_of_a_bundled_one(beside, tmp_path, capsys):
    check_scenario(beside, storms=2).raise_if_broken()
    run = str(tmp_path / "run")
    assert main(["show", str(beside)]) == 0
    assert main(["run", str(beside), "--virtual", "--out", run]) == 0
    assert main(["check", run]) == 0
    # This plot must fail, because the run recorded no speeds over time.
    assert main(["plot", run, "--what", "speeds,graph", "--nodes", "speeds"]) == 2
    assert main(["plot", run, "--nodes", "speeds"]) == 0
    assert "efficiency" in capsys.readouterr().out


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.broker
def test_agent_processes_find_a_local_mechanism(beside, tmp_path):
    assert main(["run", str(beside), "--hosts", "2", "--quiet", NO_PLOT, "--out", str(tmp_path / "run")]) == 0


@pytest.mark.parametrize(
    ("change", "said"),
    [
        (("    def judge(", "    def judged("), "convoy:Convoy) has no judge()"),
        (("class Convoy(Mechanism)", "class Convoy"), "convoy:Convoy is a Convoy; expected a Mechanism of"),
        (("    protocols", "    protokols"), "has no protocols"),
        (("    name = ", "    name = 1 / 0 or "), "ZeroDivisionError"),
    ],
)
def test_invalid_mechanism_is_reported_in_one_line(beside, change, said):
    module = beside.with_name(f"wrong_{abs(hash(said)) % 10**8}.py")
    text = (OWN / "convoy.py").read_text().replace(*change).replace('"convoy:', f'"{module.stem}:')
    module.write_text(text)
    beside.write_text(beside.read_text().replace("convoy:", f"{module.stem}:"))
    with pytest.raises(ScenarioError) as caught:
        load_scenario(beside)
    assert said.replace("convoy:", f"{module.stem}:") in str(caught.value)
    assert str(caught.value).count("\n") == 0


def test_a_slow_import_of_a_user_is_named_by_the_kit_but_passes(beside):
    agent = beside.with_name("heavy_agent.py")
    agent.write_text("import pydantic\n" + (OWN / "convoy_agent.py").read_text())
    module = beside.with_name("heavy.py")
    module.write_text(
        (OWN / "convoy.py")
        .read_text()
        .replace("convoy_agent:", "heavy_agent:")
        .replace('"convoy:', '"heavy:')
    )
    beside.write_text(beside.read_text().replace("convoy:", "heavy:"))
    finding = _check_no_slow_imports(load_scenario(beside))
    assert "heavy_agent:convoy imports pydantic" in finding.reason
    assert not finding.broken


def test_a_slow_import_of_a_bundled_mechanism_fails(monkeypatch):
    monkeypatch.setattr("vicinal.interface.plugins.SLOW_IMPORTS", ("typing",))
    assert _check_no_slow_imports(load_scenario("star-9")).broken


def careless(config, resume=None):
    yield Say(("link",), kind="wishes", accepts=lambda body, src: type(body) is tuple and bool(set(body)))


def test_message_validator_that_raises_is_reported_with_the_message():
    rules = {"life": f"{__name__}:careless"}
    configs = {i: AgentConfig(i, "run", (j,), (j,), {}, rules) for i, j in ("ab", "ba")}
    found = validator_fuzzing.check_validators_never_raise(configs)
    assert found.number == 2  # two malformed messages make the validator raise: a dict and an array
    assert found.reason.startswith("agent a, round 0 (wishes): TypeError")
    assert found.reason.endswith("when b sends ({},)")


class Entry:
    """A fake entry point of an installed package."""

    def __init__(self, name, value, package="other"):
        self.name, self.value, self.dist = name, value, type("Dist", (), {"name": package})


@pytest.fixture
def installed(monkeypatch):
    """Simulate installed packages that provide mechanisms."""

    def install(*entries):
        asked = lambda group: entries if group == "vicinal.mechanisms" else ()  # noqa: E731
        monkeypatch.setattr(plugins, "_entry_points", lambda: SimpleNamespace(select=asked))
        plugins._plugin_locations.cache_clear()
        forget_instances()

    yield install
    monkeypatch.undo()
    plugins._plugin_locations.cache_clear()
    forget_instances()


def test_a_name_that_is_taken_is_refused_with_both_packages(installed):
    installed(Entry("unicast", "other:Unicast", "vicinal-other"))
    with pytest.raises(ScenarioError, match=r"package vicinal-other: mechanism .unicast. .* taken by"):
        load_scenario("star-9")


def test_an_entry_point_that_fails_to_load_is_named_when_it_is_asked_for(installed):
    installed(Entry("lottery", "no.such.module:Lottery", "vicinal-lottery"))
    assert load_scenario("star-9").agents
    with pytest.raises(ScenarioError, match=r"package vicinal-lottery: no.such.module:Lottery cannot"):
        load_scenario("star-9", ["mechanism={name='lottery'}"])


def test_run_of_an_uninstalled_mechanism_names_it(tmp_path, capsys):
    run = tmp_path / "run"
    assert main(["run", "star-9", "--lockstep", "--quiet", NO_PLOT, "--out", str(run)]) == 0
    resolved = run / "resolved.json"
    resolved.write_text(resolved.read_text().replace('"name": "private-goods"', '"name": "lottery"'))
    assert main(["check", str(run)]) == 2
    assert 'mechanism.name: got "lottery"; expected one of' in capsys.readouterr().err
