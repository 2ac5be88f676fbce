"""Test that lockstep runs, which advance all agents in one process without a network, match runs on the
simulated network. Also test when lockstep mode is chosen or refused.
"""

import json

import pytest

from vicinal import run
from vicinal._results.record.measurements import parquet as record
from vicinal.errors import RunFailed, UserError
from vicinal.runner._modes.lockstep import run_scenario_in_lockstep
from vicinal.runner._observers import RunObservers
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.runner.api import LOCKSTEP_FROM, Options, _uses_lockstep
from vicinal.topologies import load_scenario

SCENARIOS = ("summary-tree-31", "erdos-renyi-31", "consensus-flow-tree-31", "directed-8", "public-er-31")
COUNTED = ("result", "rounds", "sent", "received", "epoch", "rejected")


@pytest.mark.extended(but=["directed-8"])
@pytest.mark.parametrize("name", SCENARIOS)
def test_every_agent_reports_what_it_reports_over_the_virtual_network_bit_for_bit(name, tmp_path):
    configs = load_scenario(name, ["record.every=3"]).parts("run")
    for how in ("calm", "stepped"):
        (tmp_path / how).mkdir()
    over_network, _ = run_virtual(configs, 0, RunObservers(record_in=tmp_path / "calm"))
    stepped, _ = run_scenario_in_lockstep(configs, RunObservers(record_in=tmp_path / "stepped"))
    for agent, report in stepped.items():
        other = over_network[agent]
        # Skip the counts of rejected messages, because duplicates occur only on the simulated network.
        for key in set(COUNTED) - {"rejected"}:
            assert repr(report[key]) == repr(other[key]), (agent, key)
    assert rows(tmp_path / "stepped") == rows(tmp_path / "calm")


def rows(directory):
    got = record.read_record(directory)
    columns = zip(got.agent, got.round, got.name, got.value, strict=True)
    return {(got.agents[i], int(r), got.names[k]): float(v) for i, r, k, v in columns}


def test_a_run_in_lockstep_is_judged_like_any_other(tmp_path):
    result = run("summary-tree-31", out=tmp_path / "run", lockstep=True, plot=False)
    assert result.passed
    assert (result.mode, result.bytes, result.messages) == ("lockstep", 0, 60 * result.rounds)
    assert json.loads((tmp_path / "run" / "meta.json").read_text())["settings"]["lockstep"] is True
    assert result.observed_rate is None or result.observed_rate < 1


@pytest.mark.extended("takes over a quarter of a second")
def test_large_virtual_run_uses_lockstep_unless_faults_are_possible():
    def steps(*overrides, **options):
        loaded = load_scenario("summary-tree-31", [f"topology.agents={LOCKSTEP_FROM}", *overrides])
        return _uses_lockstep(loaded, Options(**options))

    assert steps(virtual=True)
    assert not steps()
    assert not steps("faults.loss=0.0", virtual=True)
    assert not steps('synchrony={mode="free"}', virtual=True)
    small = load_scenario("summary-tree-31")
    assert not _uses_lockstep(small, Options(virtual=True))
    assert _uses_lockstep(small, Options(lockstep=True))


@pytest.mark.parametrize("override", ["faults.loss=0.1", 'synchrony={mode="free"}'])
def test_lockstep_refuses_what_needs_a_network(override, tmp_path):
    with pytest.raises(UserError, match="lockstep=True: there is no network"):
        run("summary-tree-31", overrides=[override], out=tmp_path / "run", lockstep=True)


@pytest.mark.parametrize("here", ["virtual", "lockstep"])
@pytest.mark.parametrize("asked", [{"hosts": 2}, {"broker": "mqtt://u:secret@127.0.0.1:1"}])
def test_lockstep_refuses_process_and_broker_options(here, asked, tmp_path):
    (option,) = asked
    with pytest.raises(UserError, match=f"{option}=.*: {here}=True runs in one process") as caught:
        run("star-9", out=tmp_path / "run", **{here: True}, **asked)
    assert "secret" not in str(caught.value)
    assert not (tmp_path / "run").exists()


def test_what_a_protocol_raises_ends_the_run_and_names_agent_and_round():
    configs = load_scenario("summary-tree-31").parts("run")

    def protocol(config, resume):
        from vicinal.node.protocol import Say

        yield Say(1, kind="one")
        if config.agent == "a07":
            raise ZeroDivisionError("a number of mine")
        yield Say(2, kind="two")

    with pytest.raises(RunFailed, match="agent a07, round 1 \\(one\\): ZeroDivisionError: a number of mine"):
        run_scenario_in_lockstep(configs, protocol=protocol)


def test_lockstep_reports_all_agents_to_observers_and_honours_a_stop():
    parts, told = load_scenario("summary-tree-31").parts("run"), {}
    run_scenario_in_lockstep(parts, RunObservers(watch=told.__setitem__))
    assert set(told) == set(parts)
    assert {info["state"] for info in told.values()} == {"playing"}
    with pytest.raises(Exception, match="stopped"):
        run_scenario_in_lockstep(parts, stopped=lambda: True)


# Selection of recorded agents ---------------------------------------------------------------------------


def test_at_most_a_thousand_agents_are_recorded_spread_over_the_ids(tmp_path):
    loaded = load_scenario("summary-tree-31", ["record.agents=10"])
    assert len(loaded.recorded) == 10
    assert {"a00", "a15"} <= loaded.recorded
    configs = loaded.parts("run")
    assert {i for i, config in configs.items() if config.record_every} == loaded.recorded
    result = run(
        "summary-tree-31", overrides=["record.agents=10"], out=tmp_path / "run", virtual=True, plot=False
    )
    assert set(record.read_record(tmp_path / "run").agents) == loaded.recorded
    assert len(result.allocation) == 31
    large = load_scenario("summary-tree-31", ["topology.agents=3000"])
    assert len(large.recorded) == 1000
    assert load_scenario("summary-tree-31", ["record.every=0"]).recorded == frozenset()


def test_the_default_number_of_recorded_agents_is_no_part_of_a_scenarios_hash():
    """Test that the default of the setting ``record.agents`` does not affect a scenario's hash. Runs stored
    before that setting existed must keep their hash.
    """
    plain, same = load_scenario("ring-12"), load_scenario("ring-12", ["record.agents=1000"])
    assert plain.hash == same.hash
    assert plain.hash != load_scenario("ring-12", ["record.agents=5"]).hash
    assert "agents" not in plain.resolved()["record"]


@pytest.mark.extended("takes over a quarter of a second")
def test_a_seed_makes_the_same_run_in_virtual_time_whatever_its_id(tmp_path):
    """Test that two runs with the same seed also have the same faults, retransmissions and virtual
    duration.
    """
    first, again = (
        run("leaving-er-12", out=tmp_path / name, virtual=True, plot=False) for name in ("first", "again")
    )
    assert first.run != again.run
    for fact in ("messages", "published", "retransmissions", "dropped", "seconds", "allocation"):
        assert repr(getattr(first, fact)) == repr(getattr(again, fact)), fact


def test_a_program_can_move_the_switch_to_lockstep(monkeypatch):
    monkeypatch.setattr("vicinal.runner.api.LOCKSTEP_FROM", 9)
    assert _uses_lockstep(load_scenario("star-9"), Options(virtual=True))
