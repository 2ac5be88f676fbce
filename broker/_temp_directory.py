"""Choose the directory for the embedded broker's files: in memory if possible, otherwise on disk.

The broker retains a few hundred bytes per agent. They must survive a broker crash but not the run, so memory
is enough, and a full disk then cannot stop the run.
"""

import shutil
import tempfile
from pathlib import Path

from vicinal._base.system.portability import is_posix
from vicinal.broker.transport import BrokerError

# The preferred folder for the broker's files: Linux's in-memory file system, which is limited to half of the
# RAM. macOS has no equivalent.
RAM_DIRECTORY = Path("/dev/shm")
# The free space, in bytes, that a folder needs to hold the broker's files. The log takes up to 8 MB. The
# retained messages of 1,023 agents take 0.4 MB, but their files peaked at 4.6 MB because nats-server removes
# old messages only a few MB at a time (docs/checks/broker_store.py).
MIN_FREE_BYTES = 16_000_000


def create_private_directory(avoid: Path | None = None) -> Path:
    """Create a private directory (mode 0700) in the first candidate folder that has enough free space.

    Args:
        avoid: a folder that failed before, which is tried last.
    Raises:
        BrokerError: if no folder is usable. The text gives the reason for each folder.
    """
    failures = []
    for folder in sorted(_candidate_folders(), key=lambda folder: folder == avoid):
        try:
            return _try_create_directory(folder)
        except OSError as error:
            failures.append(f"{folder}: {error.strerror or error}")
    raise BrokerError(
        f"cannot store the broker's files: {'; '.join(failures)}; "
        "expected a folder for temporary files (TMPDIR) that can be written, "
        f"with {MIN_FREE_BYTES / 1e6:g} MB free"
    )


def _candidate_folders() -> list[Path]:
    folders = [RAM_DIRECTORY] if is_posix() and RAM_DIRECTORY.is_dir() else []
    try:
        return [*folders, Path(tempfile.gettempdir())]
    except OSError as error:  # gettempdir found no writable folder
        if folders:
            return folders
        raise BrokerError(f"cannot store the broker's files: {error.strerror or error} (TMPDIR)") from None


def _try_create_directory(folder: Path) -> Path:
    directory = Path(tempfile.mkdtemp(prefix="vicinal-broker-", dir=folder))
    try:
        # Write a test file, because file system statistics do not prove that writing works.
        probe = directory / "probe"
        probe.write_bytes(bytes(4096))
        probe.unlink()
        if (free := shutil.disk_usage(directory).free) < MIN_FREE_BYTES:
            raise OSError(f"{free / 1e6:.1f} MB free")
    except OSError:
        shutil.rmtree(directory, ignore_errors=True)
        raise
    return directory
