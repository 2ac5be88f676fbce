"""Fixtures that generate Compose projects and run one of them without Docker."""

import shutil
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.deploy.deployment import WAIT, Deployment
from vicinal._deploy.compose.project import ComposeOptions, ComposeProject, write_project
from vicinal.broker.embedded import find_server
from vicinal.broker.transport import BrokerError
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

DEMOS = Path(__file__).parents[2] / "docker"
TREE = DEMOS / "tree-7" / "scenario.toml"


@pytest.fixture
def compose(tmp_path: Path) -> Callable[..., ComposeProject]:
    """Return a function that writes a Compose project in ``tmp_path``, by default for the tree-7 demo."""

    def written(
        *overrides: str, out: str = "project", scenario: Path | None = None, **wishes: object
    ) -> ComposeProject:
        # The demo scenario restarts killed agents. Turn that off by default, so that tests can cover projects
        # with and without restarts.
        loaded = (
            load_scenario(TREE, ("recovery.restart=false", *overrides))
            if scenario is None
            else load_scenario(scenario, overrides)
        )
        return write_project(loaded, ComposeOptions(tmp_path / out, **wishes))  # type: ignore[arg-type]

    return written


@pytest.fixture(scope="package")
def mosquitto() -> None:
    """Skip the test unless the Mosquitto broker is installed, along with mosquitto_sub for its
    health check.
    """
    try:
        find_server("mosquitto")
    except BrokerError as error:
        pytest.skip(str(error))
    if shutil.which("mosquitto_sub") is None:
        pytest.skip("no mosquitto_sub on PATH: install the mosquitto-clients package")


@pytest.fixture(scope="package")
def judged(mosquitto: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """Yield a deployment of the tree-7 demo whose run has finished. Its services are local processes. The
    recorder has evaluated the run and exited, while the broker and the agents are still running.

    Unlike the demo, this project has a guest password and a web page.
    """
    loaded = load_scenario(TREE, ["record.plot=false"])
    folder = tmp_path_factory.mktemp("compose")
    with Deployment(
        write_project(loaded, ComposeOptions(folder / "tree", guest="password", page=True))
    ) as deployment:
        deployment.all_up()
        assert deployment.processes["recorder"].wait(WAIT) == 0, deployment.err("recorder")
        yield deployment
        deployment.stop()
        codes = {service: process.returncode for service, process in deployment.processes.items()}
        assert set(codes.values()) == {0}, codes  # every service exits cleanly on SIGTERM


@pytest.fixture(scope="package")
def emptied(judged: Deployment) -> Deployment:
    """Stop the agents of the finished deployment and return it. Tests can then connect to its broker in
    the agents' place.
    """
    judged.stop(*(service for service in judged.processes if service.startswith("agent-")))
    return judged
