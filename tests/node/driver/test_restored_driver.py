"""Test what a driver knows and does after it has been restored from its store."""

from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest

from tests.costs import list_logged_costs
from tests.node.driver.scripted import ASYNCHRONOUS, CONFIG, ScriptedAgent
from vicinal.broker import codec
from vicinal.node._driver.store import DiskStore, MemoryStore, StoredState
from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import ComponentTooSmall


@pytest.fixture
def store():
    return MemoryStore()


@pytest.mark.parametrize(("snapshot_every", "replayed"), [(99, 5), (3, 2), (5, 0)])
def test_a_restored_agent_has_its_round_epoch_neighbours_and_measurements(store, snapshot_every, replayed):
    agent = ScriptedAgent(store=store, snapshot_every=snapshot_every).start()
    agent.status_from("a", "quit")
    agent.play(5)
    restored = ScriptedAgent(store=store).start("c", epoch=1)
    assert (restored.driver.epoch, restored.driver.protocol_instance.replayed) == (1, replayed)
    assert restored.take_messages() == [("c", 4), ("c", 5)]
    rows = [(batch.epoch, k) for batch in restored.take_batches() for k in batch.values[:, 0]]
    assert rows == [(0, 0), *((1, k) for k in range(6))]


def test_a_restored_agent_that_raises_its_incarnation_can_still_repeat_two_rounds(store):
    ScriptedAgent(store=store, snapshot_every=2).start().play(2)
    restored = ScriptedAgent(store=store).start()
    restored.status_from("b", incarnation=6)
    restored.take_messages()
    restored.driver.handle_reconnection()
    assert restored.take_messages() == [("say", 1), ("say", 2)]


def test_an_agent_that_had_finished_needs_no_neighbour_to_finish_again(store):
    ScriptedAgent(rounds=2, store=store).start().play(2)
    driver = ScriptedAgent(rounds=2, store=store).start("").driver
    assert (driver.state, driver.result) == ("lingering", {"rounds": 2})


def test_an_agent_that_was_stranded_ends_again(store):
    def protocol(config, resume):
        yield Say(kind="count")
        raise ComponentTooSmall("alone")

    ScriptedAgent(protocol=protocol, store=store).start().play(1)
    assert ScriptedAgent(protocol=protocol, store=store).start("").driver.state == "lingering"


def test_a_departure_before_a_restored_agent_has_rejoined_takes_a_new_epoch(store):
    ScriptedAgent(store=store).start().play(2)
    restored = ScriptedAgent(store=store)
    restored.status_from("a", "quit")
    assert (restored.driver.epoch, restored.driver.round) == (1, 0)


def test_a_state_is_void_if_a_later_incarnation_has_run_elsewhere(store):
    ScriptedAgent(rounds=2, store=store).start().play(2)
    restored = ScriptedAgent(rounds=2, store=store)
    restored.status_from("b", "down", incarnation=6)
    assert restored.driver.lost_state
    assert restored.driver.result is None
    assert store.incarnation == 7
    assert [batch.stream_id for batch in restored.start().take_batches()] == [(1, 7)]


def test_a_snapshot_that_cannot_be_decoded_counts_as_lost(store):
    store.begin(0)
    store.reset(StoredState(0, 3, snapshot=b"\xc1"))
    driver = ScriptedAgent(store=store).start().driver
    assert (driver.epoch, driver.round) == (1, 0)


def test_a_users_protocol_resumes_from_a_state_without_costs(store):
    config = replace(CONFIG, _is_user_protocol=True)
    ScriptedAgent(config, store=store).start().play(1)
    log = ScriptedAgent(config, store=store).driver.protocol_instance.send_log
    assert list_logged_costs(log).tolist() == [[0, 2, 2], [1, 2, 2]]  # one byte for each of two neighbours


def inner_protocol(snapshot):
    while True:
        yield Say(kind="count", snapshot=snapshot)


def outer_protocol(config, resume):
    yield from inner_protocol("lacks the outer variables")


@pytest.mark.parametrize("protocol", [outer_protocol, lambda config, resume: inner_protocol(None)])
def test_without_a_complete_snapshot_the_whole_log_is_kept(store, protocol):
    ScriptedAgent(protocol=protocol, store=store, snapshot_every=1).start().play(3)
    assert (store.saved.round, len(store.saved.log)) == (0, 3)


def test_a_departure_reaches_an_asynchronous_protocol_once_even_across_a_crash(store):
    agent = ScriptedAgent(ASYNCHRONOUS, say={"survives": True}, store=store).start()
    agent.message_from("a", 0)
    agent.message_from("c", 0)
    agent.wait(0.25)
    agent.message_from("a", 1)
    agent.status_from("a", "quit")
    agent.wait(0.25)
    restored = ScriptedAgent(ASYNCHRONOUS, store=store, snapshot_every=1).start("c")
    for each in (agent, restored):
        each.wait(0.25)
        steps = [(list(heard.messages), heard.gone) for heard in each.heard]
        assert steps == [(["a", "c"], ()), (["c"], ("a",)), (["c"], ())]
        assert each.take_messages()[-1] == ("c", 3)
    assert [codec.decode(payload).src for payload in store.saved.newest] == ["c"]


@pytest.mark.parametrize(
    ("saved", "now", "loads"), [("x", "x", True), ("x", "y", False), (None, "y", True), ("x", None, True)]
)
def test_a_state_is_loaded_unless_the_inputs_are_known_to_differ(tmp_path, saved, now, loads):
    state = StoredState(2, 5, b"snapshot", b"previous", b"telemetry", (b"newest",), ("a",), sent=b"sent")
    with closing(DiskStore(tmp_path, "b", sync=False, inputs=saved)) as disk:
        disk.begin(3)
        disk.reset(state)
        disk.append([])  # a round without neighbours
    expected = replace(state, log=[()]) if loads else None
    assert DiskStore(tmp_path, "b", sync=False, inputs=now).load() == (3, expected)


@pytest.mark.parametrize("state", [StoredState(newest=(b"", 1)), StoredState(absent=("a", 1))])
def test_stored_values_of_other_types_are_not_loaded(tmp_path, state):
    with closing(DiskStore(tmp_path, "b", sync=False)) as disk:
        disk.begin("three")
        disk.reset(state)
        assert disk.load() == (-1, None)
        disk.reset(StoredState())
        disk.append([b"", 1])
        assert disk.load() == (-1, StoredState())


def test_an_agent_that_records_nothing_saves_snapshots_too(store):
    ScriptedAgent(replace(CONFIG, record_every=0), store=store, snapshot_every=2).start().play(3)
    assert store.saved.round == 2


def test_the_store_of_another_agent_is_reported_and_left_as_it_is(tmp_path):
    DiskStore(tmp_path, "a", sync=False).begin(3)
    foreign = DiskStore(tmp_path, "b", sync=False)
    driver = ScriptedAgent(store=foreign, incarnation_if_state_lost=50).start().play(2).driver
    assert (driver.incarnation, driver.round) == (50, 2)
    assert "'a'" in driver.recovery_storage.failure
    assert DiskStore(tmp_path, "a", sync=False).load() == (3, None)


def test_a_log_that_a_crash_left_beside_a_newer_snapshot_is_not_continued(tmp_path):
    with closing(DiskStore(tmp_path, "b", sync=False)) as disk:
        disk.reset(StoredState())
        disk.append([b"old"])
        old_log = (tmp_path / "log").read_bytes()
        disk.reset(StoredState(0, 5))
        disk.close()
        (tmp_path / "log").write_bytes(old_log)
        assert disk.load()[1].log == []
        disk.append([b"new"])
        assert disk.load()[1].log == [(b"new",)]


def test_a_synchronous_store_flushes_each_entry_of_its_log(tmp_path, monkeypatch):
    with closing(DiskStore(tmp_path, "b", sync=True)) as disk:
        flushed = []
        monkeypatch.setattr(
            "vicinal.node._driver.store._datasync", lambda _: flushed.append(disk.load()[1].log)
        )
        disk.reset(StoredState())
        disk.append([b"x"])
    assert flushed == [[], [(b"x",)]]


def varying_protocol(config, resume):
    for k in range(resume or 0, 999):
        yield Say("x" * (k % 3), kind="count", snapshot=k)


def play_on_disk(folder, rounds):
    """Start or restart an agent whose messages vary in length, and return its costs after more rounds."""
    config = replace(CONFIG, _is_user_protocol=True)
    with closing(DiskStore(folder, "b", sync=False)) as disk:
        agent = ScriptedAgent(config, protocol=varying_protocol, store=disk, snapshot_every=10)
        return list_logged_costs(agent.start().play(rounds).driver.protocol_instance.send_log).tolist()


def list_varying_costs(rounds):
    return [[k, 2, 2 * (1 + k % 3)] for k in range(rounds + 1)]  # a string has a header of one byte


def test_the_bytes_written_for_a_round_do_not_grow(tmp_path, monkeypatch):
    sizes = []
    monkeypatch.setattr("vicinal.node._driver.store._write_all", lambda fd, data: sizes.append(len(data)))
    play_on_disk(tmp_path / "short", 30)
    short = sum(sizes)
    sizes.clear()
    play_on_disk(tmp_path / "long", 120)
    assert sum(sizes) < 4 * short


def test_the_costs_survive_restarts_and_a_crash_before_their_snapshot(tmp_path):
    play_on_disk(tmp_path, 25)
    with (tmp_path / "costs").open("ab") as file:
        file.write(b"the start of more costs")
    assert play_on_disk(tmp_path, 20) == list_varying_costs(45)
    assert play_on_disk(tmp_path, 0) == list_varying_costs(45)


def test_costs_that_were_compressed_survive_restarts(tmp_path, monkeypatch):
    monkeypatch.setattr("vicinal.node.protocol._measuring.cost_spans._BLOCK_BYTES", 4 * 24)  # four spans
    play_on_disk(tmp_path, 25)
    assert play_on_disk(tmp_path, 20) == list_varying_costs(45)
    # The file has the plain spans until the snapshot of round 40, as earlier versions wrote them.
    assert (tmp_path / "costs").read_bytes() == np.array(list_varying_costs(40), "<i8").tobytes()


def test_a_snapshot_that_holds_its_own_costs_resumes(tmp_path):
    spans = np.array(list_varying_costs(10), "<i8").tobytes()
    with closing(DiskStore(tmp_path, "b", sync=False)) as disk:
        disk.begin(0)
        disk.reset(StoredState(0, 10, codec.pack(10), sent=codec.pack((11, spans, None))))  # as 0.9.0 wrote
    assert play_on_disk(tmp_path, 15) == list_varying_costs(25)
    assert play_on_disk(tmp_path, 0) == list_varying_costs(25)


def test_a_new_epoch_replaces_the_costs_and_damaged_ones_void_the_state(tmp_path):
    with closing(DiskStore(tmp_path, "b", sync=False)) as disk:
        disk.begin(0)
        for epoch, costs in enumerate([b"first epoch", b"", b"third"]):
            disk.reset(StoredState(epoch, sent=b"sent", costs=costs))
            assert DiskStore(tmp_path, "b", sync=False).load()[1].costs == costs
        (tmp_path / "costs").write_bytes(b"thirb")
        assert disk.load() == (0, None)
