"""Test that the temporary stores of a local run are never synced, and that all others are."""

import contextlib
import os

import pytest

from vicinal.node._driver import store as store_module
from vicinal.node._driver.store import DiskStore, StoredState
from vicinal.runner._launch.hosts.stores import create_stores
from vicinal.topologies import load_scenario


@pytest.fixture
async def temporary():
    """Yield the folder of an agent's store in a local run."""
    async with contextlib.AsyncExitStack() as stack:
        yield create_stores(stack, load_scenario("star-9", ["recovery.durable=round"]))["a00"]


@pytest.fixture
def syncs(monkeypatch):
    synced = []
    monkeypatch.setattr(os, "fsync", synced.append)
    monkeypatch.setattr(store_module, "_datasync", synced.append)
    return synced


def load_values(folder):
    return DiskStore(folder, "a", sync=True).load_values()


def test_a_temporary_store_keeps_everything_without_a_sync(temporary, syncs):
    with contextlib.closing(DiskStore(temporary, "a", sync=True)) as store:
        store.begin(2)
        store.reset(StoredState(3, costs=b"costs"))
        store.append([b"heard"])
        store.save_values((1,))
        store.save_values((2,))
    assert syncs == []
    incarnation, state = DiskStore(temporary, "a", sync=True).load()
    assert (incarnation, state.epoch, state.costs, state.log) == (2, 3, b"costs", [(b"heard",)])
    assert load_values(temporary) == (2,)


def test_another_store_syncs_each_state_and_notices_damage_to_the_last(tmp_path, syncs):
    store = DiskStore(tmp_path / "a", "a", sync=True)
    for number in range(3):
        store.save_values((number,))
    assert len(syncs) == 3 * 2  # the file and its folder
    file = tmp_path / "a/values"
    file.write_bytes(file.read_bytes()[:-1])
    with pytest.raises(OSError, match="is damaged"):
        load_values(tmp_path / "a")


def test_a_kill_during_a_write_leaves_the_previous_state_and_later_ones_count(temporary):
    store = DiskStore(temporary, "a", sync=True)
    file = temporary / "values"
    store.save_values(("first",))
    store.save_values(("second",))
    intact = file.stat().st_size
    store.save_values(("third",))
    written = file.read_bytes()
    for size in range(intact, len(written)):
        file.write_bytes(written[:size])
        assert load_values(temporary) == ("second",)
    restarted = DiskStore(temporary, "a", sync=True)
    for state in ("fourth", "fifth"):
        restarted.save_values((state,))
        assert load_values(temporary) == (state,)


def test_a_temporary_store_does_not_grow_with_its_writes(temporary):
    store = DiskStore(temporary, "a", sync=True)
    for number in range(100):
        store.save_values((number, bytes(20_000)))
        assert load_values(temporary)[0] == number
        assert (temporary / "values").stat().st_size < 300_000
