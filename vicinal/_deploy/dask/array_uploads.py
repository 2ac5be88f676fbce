"""Send each kept array once to each Dask worker that needs it.

The scheduler holds a copy for each worker. Only an upload after a restart counts towards ``step_timeout``.
"""

import uuid
from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal._results.record.run_files.stored_arrays import explain_array_errors

if TYPE_CHECKING:
    from distributed import Future

    from vicinal._deploy.dask.scheduler import DaskScheduler
    from vicinal.node._arrays.array_file import ArrayFile


class ArrayUploads:
    """The arrays that one run or sweep has sent. Dask frees them when its client closes."""

    def __init__(self, scheduler: DaskScheduler) -> None:
        self._scheduler = scheduler
        self._sent: dict[tuple[str, str], Future[object]] = {}

    def send(self, worker: str, files: Mapping[str, ArrayFile]) -> dict[str, Future[object]]:
        """Return a future for each file, which Dask replaces by its bytes in the arguments of a task."""
        for name, file in files.items():
            if (worker, name) not in self._sent:
                self._sent[worker, name] = self._upload(worker, file)
        return {name: self._sent[worker, name] for name in files}

    def _upload(self, worker: str, file: ArrayFile) -> Future[object]:
        with explain_array_errors():
            task = f"vicinal-array-{uuid.uuid4().hex}"
            return self._scheduler.submit_to_worker(worker, task, bytes, file.read_bytes())
