"""Test that the embedded broker's files go to a folder with enough space, preferably in memory."""

import os
import re
import stat

import pytest

from vicinal.broker import _temp_directory as place
from vicinal.broker.embedded import EmbeddedBroker
from vicinal.broker.transport import BrokerError


@pytest.fixture
def places(tmp_path, monkeypatch):
    """Substitute temporary folders for the in-memory and on-disk locations of the broker's files."""
    memory, disk = tmp_path / "memory", tmp_path / "disk"
    memory.mkdir()
    disk.mkdir()
    monkeypatch.setattr(place, "RAM_DIRECTORY", memory)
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
        f_blocks = f_bfree = 0

        def __init__(self, left):
            self.f_bavail = left

    real = os.statvfs
    monkeypatch.setattr(
        os, "statvfs", lambda path: Room(free[path.parent]) if path.parent in free else real(path)
    )
    return free


def test_private_directory_prefers_memory_to_disk(places):
    made = place.create_private_directory()
    assert made.parent == places[0]
    assert stat.S_IMODE(made.stat().st_mode) == 0o700
    assert list(made.iterdir()) == []


def test_temp_directory_is_used_without_a_memory_filesystem(places):
    places[0].rmdir()
    assert place.create_private_directory().parent == places[1]


def test_full_memory_filesystem_is_skipped(places, free):
    free[places[0]] = place.MIN_FREE_BYTES - 1
    assert place.create_private_directory().parent == places[1]
    assert list(places[0].iterdir()) == []


def test_directory_that_failed_is_tried_last(places, free):
    assert place.create_private_directory(places[0]).parent == places[1]
    free[places[1]] = 0
    assert place.create_private_directory(places[0]).parent == places[0]


def test_error_lists_every_unusable_directory_with_its_reason(places, free, monkeypatch):
    free[places[0]] = 123_456
    monkeypatch.setattr("tempfile.tempdir", str(places[1] / "absent"))
    said = (
        f"{places[0]}: 0.1 MB free; {places[1]}/absent: No such file or directory; expected .*TMPDIR.* 16 MB"
    )
    with pytest.raises(BrokerError, match=said):
        place.create_private_directory()


def test_missing_temp_directory_is_reported(places, monkeypatch):
    def nowhere():
        raise FileNotFoundError(2, "No usable temporary directory found in ['/full']")

    monkeypatch.setattr("tempfile.gettempdir", nowhere)
    assert place.create_private_directory().parent == places[0]
    places[0].joinpath(os.listdir(places[0])[0]).rmdir()
    places[0].rmdir()
    with pytest.raises(BrokerError, match=re.escape("['/full'] (TMPDIR)")):
        place.create_private_directory()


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
