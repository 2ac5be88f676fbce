"""Test that the embedded broker's files go to a folder with enough space, preferably in memory."""

from __future__ import annotations

import os
import re
import stat

import pytest

from vicinal.broker import place
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.transport import BrokerError


@pytest.fixture
def places(tmp_path, monkeypatch):
    """Substitute temporary folders for the in-memory and on-disk locations of the broker's files."""
    memory, disk = tmp_path / "memory", tmp_path / "disk"
    memory.mkdir()
    disk.mkdir()
    monkeypatch.setattr(place, "MEMORY", memory)
    monkeypatch.setattr("tempfile.tempdir", str(disk))
    return memory, disk


@pytest.fixture
def free(monkeypatch):
    """Return a dict in which a test can set the free bytes reported for a path. Other paths report their real
    free space.
    """
    free = {}

    class Room:
        f_frsize = 1

        def __init__(self, left):
            self.f_bavail = left

    real = os.statvfs
    monkeypatch.setattr(
        os, "statvfs", lambda path: Room(free[path.parent]) if path.parent in free else real(path)
    )
    return free


def test_memory_goes_before_the_disk_and_nobody_else_may_look(places):
    made = place.make()
    assert made.parent == places[0]
    assert stat.S_IMODE(made.stat().st_mode) == 0o700
    assert list(made.iterdir()) == []


def test_system_without_a_folder_in_memory_uses_the_one_for_temporary_files(places):
    places[0].rmdir()
    assert place.make().parent == places[1]


def test_memory_without_room_is_left_alone(places, free):
    free[places[0]] = place.ROOM - 1
    assert place.make().parent == places[1]
    assert list(places[0].iterdir()) == []


def test_place_that_failed_is_tried_last(places, free):
    assert place.make(places[0]).parent == places[1]
    free[places[1]] = 0
    assert place.make(places[0]).parent == places[0]


def test_no_place_at_all_names_each_and_why_not(places, free, monkeypatch):
    free[places[0]] = 123_456
    monkeypatch.setattr("tempfile.tempdir", str(places[1] / "absent"))
    said = (
        f"{places[0]}: 0.1 MB free; {places[1]}/absent: No such file or directory; expected .*TMPDIR.* 16 MB"
    )
    with pytest.raises(BrokerError, match=said):
        place.make()


def test_temporary_files_that_have_no_folder_are_named(places, monkeypatch):
    def nowhere():
        raise FileNotFoundError(2, "No usable temporary directory found in ['/full']")

    monkeypatch.setattr("tempfile.gettempdir", nowhere)
    assert place.make().parent == places[0]
    places[0].joinpath(os.listdir(places[0])[0]).rmdir()
    places[0].rmdir()
    with pytest.raises(BrokerError, match=re.escape("['/full'] (TMPDIR)")):
        place.make()


@pytest.mark.broker
async def test_folder_for_temporary_files_may_have_any_name(tmp_path, places, monkeypatch):
    places[0].rmdir()
    disk = tmp_path / 'Jörg\'s "Möbel" & 家具'
    disk.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(disk))
    broker = EmbeddedBroker([])
    await broker.start()
    assert [path.name.startswith("vicinal-broker-") for path in disk.iterdir()] == [True]
    await broker.stop()
    assert list(disk.iterdir()) == []
