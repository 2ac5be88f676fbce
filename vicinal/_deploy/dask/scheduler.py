"""A minimal client for an existing Dask scheduler and its workers."""

import asyncio
import importlib.metadata
import logging
import warnings
from collections.abc import Callable, Sequence
from importlib.metadata import version
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import urlsplit

from vicinal._base.build import build_id
from vicinal._base.spelling import spell_option
from vicinal._base.system.installation import install_extra_command
from vicinal.broker.transport import join_host_and_port
from vicinal.errors import RunFailed, UserError

if TYPE_CHECKING:
    from distributed import Future

SCHEMES = {"dask": "tcp", "dask+tls": "tls"}
DEFAULT_SCHEDULER_PORT = 8786
REPLY_TIMEOUT = 5.0  # seconds to wait for the scheduler to reply
STOP_TIMEOUT = 20.0  # seconds to wait for the workers to stop their tasks


class DaskScheduler:
    """A connection to a Dask scheduler, used as an async context manager.

    Args:
        url: ``dask://HOST[:PORT]``, or ``dask+tls://`` to use the certificates in Dask's configuration.
        warn: called with each warning.
    Raises:
        UserError: if the URL is invalid or the package ``distributed`` is not installed.
    """

    def __init__(self, url: str, warn: Callable[[str], None]) -> None:
        try:
            parts = urlsplit(url)
            host, port = parts.hostname, parts.port or DEFAULT_SCHEDULER_PORT
        except ValueError:
            host = None
        if not host or parts.scheme not in SCHEMES:
            raise UserError(
                f"{spell_option('workers', url)}: expected dask://HOST:PORT, the address of a Dask scheduler"
            )
        try:
            import distributed
        except ImportError:
            raise UserError(
                f"{spell_option('workers')} needs the package distributed: {install_extra_command('dask')}"
            ) from None
        # Silence Dask's logging, because this class reports each failure itself, in one line.
        for name in ("distributed", "distributed.client"):
            logging.getLogger(name).setLevel(logging.CRITICAL)
        self._distributed: Any = distributed
        self.url = url
        self._warn = warn
        self._address = f"{SCHEMES[parts.scheme]}://{join_host_and_port(host, port)}"
        self._client: Any = None

    async def __aenter__(self) -> Self:
        client = self._distributed.Client(
            self._address, asynchronous=True, set_as_default=False, timeout=REPLY_TIMEOUT, name="vicinal"
        )
        try:
            # Hide Dask's warnings about version mismatches, because check_worker_versions compares
            # vicinal's versions instead.
            with warnings.catch_warnings(action="ignore"):
                async with asyncio.timeout(2 * REPLY_TIMEOUT):  # a service other than Dask may never reply
                    await client
        # Dask raises TypeError if a TLS connection has no certificates configured.
        except (OSError, TimeoutError, ValueError, TypeError) as error:
            await client.close(timeout=0.1)
            raise UserError(
                f"{spell_option('workers', self.url)}: no Dask scheduler answers there "
                f"({_error_summary(error)}); check the address, or start one with `dask scheduler`"
            ) from None
        self._client = client
        return self

    async def __aexit__(self, *exception: object) -> None:
        try:
            await self._client.close(timeout=REPLY_TIMEOUT)
        except (
            OSError
        ) as failure:  # such as a timeout during an upload; it must not replace the run's outcome
            self._warn(f"the connection to {self.url} was not closed in order: {_error_summary(failure)}")

    @property
    def is_closed(self) -> bool:
        """Whether the connection has ended, for example because the scheduler has."""
        return self._client.status in ("closing", "closed")

    async def threads_by_worker(self, *, only_running: bool = False) -> dict[str, int]:
        """Return the number of threads of each connected worker, by address.

        Args:
            only_running: whether to leave out the workers that take no task, as they retire or are paused.
        Raises:
            RunFailed: if the scheduler is unreachable.
        """
        try:
            async with asyncio.timeout(REPLY_TIMEOUT):
                ask = self._client.scheduler.ncores_running if only_running else self._client.nthreads
                threads: dict[str, int] = await ask()
        except (OSError, TimeoutError) as error:
            raise RunFailed(
                f"the Dask scheduler at {self.url} is no longer reachable: {_error_summary(error)}"
            ) from None
        return threads

    async def check_worker_versions(self, workers: Sequence[str]) -> None:
        """Check that the workers have the same version and build of vicinal as this process.

        Raises:
            UserError: if a worker lacks vicinal or has another version or build.
        """
        local_version = version("vicinal")
        for worker, reply in (
            await self.call_on_workers(importlib.metadata.version, "vicinal", workers=workers)
        ).items():
            if reply != local_version:
                description = f"has vicinal {reply}" if isinstance(reply, str) else "has no package vicinal"
                raise UserError(
                    f"worker {worker} {description}; expected {local_version}, the local version: "
                    "install it on the workers"
                )
        for worker, reply in (await self.call_on_workers(build_id, workers=workers)).items():
            if reply != build_id():
                description = (
                    f"build {reply}"
                    if isinstance(reply, str)
                    else f"an unknown build ({_error_summary(reply)})"
                )
                raise UserError(
                    f"worker {worker} has {description} of vicinal {local_version}; "
                    f"expected build {build_id()}, the local one: "
                    "install the same source on the workers and restart them"
                )

    async def call_on_workers(
        self, function: Callable[..., Any], *arguments: Any, workers: Sequence[str]
    ) -> Any:
        """Call a function on these workers concurrently. Return each worker's value or exception."""
        return await self._client.run(function, *arguments, workers=list(workers), on_error="return")

    def submit_to_worker(
        self, worker: str, name: str, function: Callable[..., object], *arguments: object
    ) -> Future[object]:
        """Submit a task to one worker and return its future, which stays pending if the worker is lost."""
        with warnings.catch_warnings():
            # Dask advises scattering, but only a task is repeated if its worker restarts at the same address.
            warnings.filterwarnings("ignore", "Sending large graph")
            future: Future[object] = self._client.submit(
                function, *arguments, key=name, workers=[worker], allow_other_workers=False, pure=False
            )
        return future

    async def cancel_tasks(
        self, run: str, errands: Sequence[Future[object]], function: Callable[..., object]
    ) -> None:
        """Cancel tasks and wait until the workers have stopped them.

        Args:
            run: the id of the run that the tasks belong to.
            errands: the tasks' futures.
            function: called on each worker to clean up the run.
        """
        try:
            async with asyncio.timeout(STOP_TIMEOUT):
                await self._client.cancel(list(errands), force=True)
                errors = await self.call_on_workers(
                    function, run, workers=list(await self.threads_by_worker())
                )
        except (OSError, TimeoutError, RunFailed) as error:
            return self._warn(
                "the workers do not answer, so their processes are left to stop by themselves: "
                f"{_error_summary(error)}"
            )
        for worker, failure in errors.items():
            if failure is not None:
                self._warn(f"worker {worker} may have left something behind: {_error_summary(failure)}")


def worker_host_name(worker: str) -> str:
    """Return the host name or IP address in a worker's address."""
    return urlsplit(worker).hostname or worker


def _error_summary(error: BaseException) -> str:
    text = str(error) or ("no answer" if isinstance(error, TimeoutError) else type(error).__name__)
    return text.partition("\n")[0]
