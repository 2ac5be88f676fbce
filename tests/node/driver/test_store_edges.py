"""Test the stores when they are full, new or cut short."""

import contextlib
from contextlib import closing

import pytest

from vicinal.broker.codec import FunctionFormat
from vicinal.node._async.store import MAX_STORE_BYTES, Store
from vicinal.node._driver.durability import RecoveryStorage
from vicinal.node._driver.store import DiskStore, MemoryStore, StoredState, _decode_intact_entries

WIRE = FunctionFormat(typed_arrays=True)


def test_every_change_of_a_value_is_reported_once():
    changes = []
    store = Store({}, lambda: changes.append(dict(store)), WIRE)
    for value in (1, 1, 2):
        store["term"] = value
    del store["term"]
    assert changes == [{"term": 1}, {"term": 2}, {}]


def test_a_store_can_be_filled_to_its_last_byte_after_any_changes():
    store = Store({"kept": b"\x01", "größe": b"\x02"}, lambda: None, WIRE)
    del store["größe"]
    store["é"] = "replaced"
    room = MAX_STORE_BYTES - len("kepté".encode()) - 1 - 5  # long bytes have a header of five
    store["é"] = bytes(room)
    with pytest.raises(ValueError, match=str(MAX_STORE_BYTES + 1)):
        store["é"] = bytes(room + 1)
    assert len(store["é"]) == room


def test_each_start_takes_the_next_incarnation():
    store = MemoryStore()
    numbers = [RecoveryStorage("a", store).load_and_start_incarnation(low, 0)[0] for low in (0, 0, 0, 7, 0)]
    assert numbers == [0, 1, 2, 7, 8]


@pytest.mark.parametrize("kept_bytes", [0, 5, 9, -1])
def test_a_log_that_was_cut_before_its_first_round_ended_can_be_continued(tmp_path, kept_bytes):
    with closing(DiskStore(tmp_path, "a", sync=False)) as store:
        store.reset(StoredState(2, 5))
        store.append([b"lost"])
    log = tmp_path / "log"
    log.write_bytes(log.read_bytes()[:kept_bytes])
    with closing(DiskStore(tmp_path, "a", sync=False)) as store:
        assert store.load()[1] == StoredState(2, 5)
        store.append([b"new"])
        assert store.load()[1] == StoredState(2, 5, log=[(b"new",)])


def test_a_snapshot_has_a_version_that_releases_without_its_forms_refuse(tmp_path):
    with contextlib.closing(DiskStore(tmp_path, "run/agent", sync=False)) as store:
        store.reset(StoredState())
    (entry,), _ = _decode_intact_entries((tmp_path / "snapshot").read_bytes())
    assert entry[0] == 8
