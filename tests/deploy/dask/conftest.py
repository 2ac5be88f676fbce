"""Fixtures that run a Dask scheduler and workers in threads of the test process."""

from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """Start three workers on different loopback addresses, so that they appear as three machines."""
    distributed = pytest.importorskip("distributed", reason="the extra `dask` is not installed")
    folder = tmp_path_factory.mktemp("workers")
    workers = {
        k: {
            "cls": distributed.Worker,
            "options": {
                "host": f"127.0.0.{k}",
                "nthreads": 1,
                "local_directory": str(folder / f"machine-{k}"),
                "dashboard_address": f"127.0.0.{k}:0",
            },
        }
        for k in (1, 2, 3)
    }
    options = {"host": "127.0.0.1", "port": 0, "dashboard_address": "127.0.0.1:0"}
    scheduler = {"cls": distributed.Scheduler, "options": options}
    with distributed.SpecCluster(workers, scheduler, silence_logs=50) as started:
        yield started


@pytest.fixture(scope="module")
def url(cluster: Any) -> str:
    """Return the scheduler's URL for --workers."""
    return str(cluster.scheduler_address).replace("tcp", "dask")
