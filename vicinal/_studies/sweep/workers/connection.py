"""A blocking connection to a Dask scheduler, for a sweep.

Dask's client runs in a thread of its own. The caller's thread is then free to load scenarios and to receive
Ctrl-C, and may have an event loop already, as in a notebook.
"""

import asyncio
import hashlib
import itertools
import pickle
import threading
import uuid
import warnings
from collections.abc import Callable, Coroutine, Iterator
from concurrent import futures
from contextlib import AsyncExitStack, contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal._base.build import build_id
from vicinal._base.spelling import spell_option
from vicinal._deploy.dask.array_uploads import ArrayUploads
from vicinal._deploy.dask.scheduler import DaskScheduler
from vicinal._deploy.hash_seed import choose_hash_seed
from vicinal._studies.sweep.workers import tasks
from vicinal.errors import RunFailed, UserError
from vicinal.node._user_code.scripts.secret_texts import read_code_with_secrets
from vicinal.runner._launch.launchers.platform_support import require_worker_support

if TYPE_CHECKING:
    from distributed import Future

    from vicinal._studies.sweep.running.worker_code import WorkerCode
    from vicinal._studies.sweep.workers.request import RunRequest
    from vicinal.node._user_code.modules.bundle import UserCodeBundle
    from vicinal.topologies import LoadedScenario


class WorkerConnection:
    """The workers of a scheduler, as one sweep uses them. Create it with ``connect_to_workers``."""

    def __init__(self, scheduler: DaskScheduler, loop: asyncio.AbstractEventLoop) -> None:
        self.url = scheduler.url
        self._scheduler = scheduler
        self._loop = loop
        self._sweep = f"sweep-{uuid.uuid4().hex}"
        self._task_numbers = itertools.count()
        self._checked: set[str] = set()
        self._running: set[Future[object]] = set()
        self._uploads: dict[tuple[str, str], Future[object]] = {}  # by worker and hash of the files
        self._arrays = ArrayUploads(scheduler)
        self._worker_code = b""
        self._module_files: dict[str, bytes] = {}
        self._module_paths: dict[str, str] = {}

    @property
    def is_closed(self) -> bool:
        """Whether Dask's client has given up its connection to the scheduler."""
        return self._scheduler.is_closed

    def list_workers(self) -> dict[str, int]:
        """Return the number of threads of each worker, by address. Check those that are new.

        Raises:
            UserError: if a worker has another version or build.
            RunFailed: if the scheduler is unreachable.
        """
        if self.is_closed:
            raise RunFailed(f"the Dask scheduler at {self.url} is no longer reachable")
        try:
            return self._schedule(self._list_checked_workers()).result()
        except OSError as error:
            raise RunFailed(f"the Dask workers at {self.url} cannot be checked: {error}") from None

    def set_worker_code(self, code: WorkerCode, modules: UserCodeBundle) -> None:
        """Set what each worker gets before its first run, besides the files of that run's scenario."""
        self._worker_code = pickle.dumps(code)
        self._module_files = read_code_with_secrets(modules)
        self._module_paths = {name: str(path.resolve()) for name, path in modules.paths.items()}

    def submit(self, worker: str, request: RunRequest, loaded: LoadedScenario) -> futures.Future[object]:
        """Start a run on a worker. The future gets the value of ``tasks.execute_request``. It may stay
        pending if the worker is lost, and must then be cancelled.
        """
        digest = hashlib.sha256(repr(loaded._bundle.digests).encode()).hexdigest()
        request = replace(request, original_paths={**request.original_paths, **self._module_paths})
        return self._schedule(self._execute(worker, request, digest, loaded))

    async def stop_tasks(self) -> None:
        """Stop the runs in progress, and remove the sweep's processes and files from the workers."""
        started = [*self._running, *self._uploads.values()]
        if started and not self.is_closed:  # otherwise the processes end by themselves
            await self._scheduler.cancel_tasks(self._sweep, started, tasks.stop_sweep_tasks)

    def _schedule[T](self, work: Coroutine[Any, Any, T]) -> futures.Future[T]:
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    async def _list_checked_workers(self) -> dict[str, int]:
        threads = await self._scheduler.threads_by_worker()
        while new := sorted(threads.keys() - self._checked):
            try:
                await self._scheduler.check_worker_versions(new)
            except UserError, OSError:
                # A worker that was lost during the check only seems to lack vicinal.
                threads = await self._scheduler.threads_by_worker()
                if threads.keys() >= set(new):
                    raise
            else:
                self._checked.update(new)
        return threads

    async def _execute(self, worker: str, request: RunRequest, digest: str, loaded: LoadedScenario) -> object:
        if (worker, digest) not in self._uploads:
            files = read_code_with_secrets(loaded._bundle) | self._module_files
            # A task, unlike scattered data, is repeated if its worker restarts at the same address.
            self._uploads[worker, digest] = self._submit_task(worker, dict, files)
        if (worker, "code") not in self._uploads:
            self._uploads[worker, "code"] = self._submit_task(worker, bytes, self._worker_code)
        code = self._uploads[worker, "code"]
        uploaded = self._uploads[worker, digest]
        arrays = self._arrays.send(worker, loaded.array_files)
        arguments = self._sweep, build_id(), request, uploaded, arrays, code, choose_hash_seed()
        task = self._submit_task(worker, tasks.execute_request, *arguments)
        self._running.add(task)
        try:
            return await task
        finally:
            self._running.discard(task)
            task.release()  # type: ignore[no-untyped-call]

    def _submit_task(
        self, worker: str, function: Callable[..., object], *arguments: object
    ) -> Future[object]:
        name = f"vicinal-{self._sweep}-{next(self._task_numbers)}"
        return self._scheduler.submit_to_worker(worker, name, function, *arguments)


@contextmanager
def connect_to_workers(url: str, warn: Callable[[str], None]) -> Iterator[WorkerConnection]:
    """Connect to a scheduler and check its workers. On leaving, stop everything that was started on them.

    Raises:
        UserError: if this system, the address or the workers cannot be used.
    """
    require_worker_support()
    scheduler = DaskScheduler(url, warn)
    stack = AsyncExitStack()
    with _run_loop_in_thread() as loop, warnings.catch_warnings():
        # Dask advises scattering large arguments. The user's files are sent to each worker only once.
        warnings.filterwarnings("ignore", "Sending large graph")
        try:
            asyncio.run_coroutine_threadsafe(stack.enter_async_context(scheduler), loop).result()
            connection = WorkerConnection(scheduler, loop)
            stack.push_async_callback(connection.stop_tasks)
            if not connection.list_workers():
                raise UserError(
                    f"{spell_option('workers', url)}: the scheduler has no workers; start some with "
                    "`dask worker`, or give an adaptive cluster a fixed size with cluster.scale(N)"
                )
            yield connection
        finally:
            asyncio.run_coroutine_threadsafe(stack.aclose(), loop).result()


@contextmanager
def _run_loop_in_thread() -> Iterator[asyncio.AbstractEventLoop]:
    """Yield a running event loop. On leaving, cancel its remaining tasks and close it."""
    started: futures.Future[asyncio.AbstractEventLoop] = futures.Future()
    finished = asyncio.Event()

    async def wait_until_finished() -> None:
        started.set_result(asyncio.get_running_loop())
        await finished.wait()

    thread = threading.Thread(target=lambda: asyncio.run(wait_until_finished()), name="dask", daemon=True)
    thread.start()
    loop = started.result()
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(finished.set)
        thread.join()
