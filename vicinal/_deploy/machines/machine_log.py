"""What an agent's machine contributes to the record: its code, its software and the state of its clock."""

import hashlib
import json
import os
import platform
import secrets
import time
from collections.abc import Callable, Mapping
from pathlib import Path

import numpy as np

from vicinal._base.system.atomic_files import write_file_durably
from vicinal._results.record.run_files.files import read_json

# A larger difference between the system's clock and the monotonic one means that the former was set.
_CLOCK_STEP_SECONDS = 0.1
# A machine without a battery has the same difference after every boot, so Linux's id must tell them apart.
_BOOT_ID_FILE = Path("/proc/sys/kernel/random/boot_id")


class MachineLog:
    """The facts about one folder's part in one run. They are kept in ``file`` across restarts.

    Args:
        code: the folder with the user's files.
        deployed: the SHA-256 of each of these files, as ``vicinal deploy`` wrote it.
        warn: called once for each file that differs.
    Attributes:
        start: a random id, which changes only if the run's state is deleted.
    """

    def __init__(
        self, file: Path, code: Path, deployed: Mapping[str, str], warn: Callable[[str], None]
    ) -> None:
        self._file = file
        self._code = code
        self._deployed = deployed
        self._warn = warn
        saved = read_json(file, "state") if file.exists() else {}
        self.start: str = saved.get("start", secrets.token_hex(8))
        self._edited: dict[str, str] = saved.get("edited", {})
        self._first_boot: str = saved.get("boot", _read_boot_id())
        self._clock_offset: float = saved.get("clock_offset", time.time() - time.monotonic())
        for name in self._edited:
            self._warn_of(name)
        self._compare_code()
        self._save()

    def describe(self) -> dict[str, object]:
        """Return the entry ``machine`` of a final report."""
        if self._compare_code():  # a function may import a module or read a file at any time
            self._save()
        has_stepped = abs(time.time() - time.monotonic() - self._clock_offset) > _CLOCK_STEP_SECONDS
        return {
            "start": self.start,
            "code": {**self._deployed, **self._edited},
            "python": platform.python_version(),
            "numpy": np.__version__,
            "platform": platform.platform(),
            "steady_clock": self._first_boot == _read_boot_id() and not has_stepped,
        }

    def _compare_code(self) -> bool:
        """Note the files that newly differ from the deployed ones, and return whether there are any."""
        known = len(self._edited)
        for name in sorted(self._deployed.keys() - self._edited.keys()):
            path = self._code / name
            digest = hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else "missing"
            if digest != self._deployed[name]:
                self._edited[name] = digest
                self._warn_of(name)
        return len(self._edited) > known

    def _warn_of(self, name: str) -> None:
        self._warn(
            f"{self._code / name} was changed after `vicinal deploy`, so the record may hold other code than "
            "this agent runs; edit the original, and deploy again with --keep-secrets"
        )

    def _save(self) -> None:
        clock = {"boot": self._first_boot, "clock_offset": self._clock_offset}
        content = {"start": self.start, "edited": self._edited, **clock}
        write_file_durably(self._file, json.dumps(content).encode())


def _read_boot_id() -> str:
    """Return the id of this boot, or "" on a system that does not offer one."""
    return _BOOT_ID_FILE.read_text("ascii") if os.access(_BOOT_ID_FILE, os.R_OK) else ""
