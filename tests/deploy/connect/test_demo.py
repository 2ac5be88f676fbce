"""The containers of docker/services can be added, stopped and started at will."""

import os
import re
import shlex
import subprocess
import time
import uuid
from statistics import fmean

import pytest
import yaml

from tests.deploy.conftest import DEMOS
from tests.deploy.test_docker import MOUNTS, WAIT
from tests.deploy.test_docker import engine as engine
from vicinal import __version__

FILE = DEMOS / "services" / "compose.yaml"


def test_the_images_are_current_and_no_port_is_published():
    services = yaml.safe_load(FILE.read_text())["services"].values()
    built = {service["image"]: service["build"]["target"] for service in services if "build" in service}
    assert built == {f"vicinal-{target}:{__version__}": target for target in ("agent", "recorder")}
    assert {service["image"] for service in services} == built.keys()
    assert not any("ports" in service for service in services)


@pytest.mark.docker
@pytest.mark.timeout(4 * WAIT)
def test_the_mean_follows_the_containers_that_are_up(engine, tmp_path):
    mounts = [f"{folder}:{folder}:ro" for folder in os.environ.get(MOUNTS, "").split(":") if folder]
    override = tmp_path / "mounts.yaml"
    override.write_text(
        yaml.safe_dump({"services": {name: {"volumes": [*mounts]} for name in ("broker", "sensor")}})
    )
    files = os.pathsep.join([str(FILE), str(override)])
    project = {"COMPOSE_PROJECT_NAME": f"vicinal-test-{uuid.uuid4().hex[:8]}", "COMPOSE_FILE": files}
    options = {"env": os.environ | project, "stdin": subprocess.DEVNULL, "text": True}

    def docker(words):
        done = subprocess.run(["docker", *words.split()], capture_output=True, **options)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr if words.startswith("logs") else done.stdout

    def list_sensors():
        return docker("compose ps --quiet sensor").split()

    def wait_for_mean(sensors):
        """Wait until each of these containers shows the mean of their readings."""
        deadline = time.monotonic() + WAIT
        while True:
            logs = [docker(f"logs {sensor}") for sensor in sensors]
            readings = [re.search(r"reading (\d+)", log) for log in logs]
            if all(readings):
                mean = f"{fmean(int(reading[1]) for reading in readings):.1f}"
                if all(re.findall(r"mean (\S+)", log)[-1:] == [mean] for log in logs):
                    return
            assert time.monotonic() < deadline, logs
            time.sleep(0.5)

    def scale(count):
        docker(f"compose up --detach --scale sensor={count}")
        assert len(list_sensors()) == count
        wait_for_mean(list_sensors())

    try:
        docker("compose up --detach")
        first, *others = list_sensors()
        wait_for_mean([first, *others])
        scale(6)
        assert first in list_sensors()  # it has not been replaced
        watch = shlex.split(re.search(r"docker compose exec .*", FILE.read_text())[0])
        with subprocess.Popen(watch, stdout=subprocess.PIPE, start_new_session=True, **options) as watching:
            assert " -> " in watching.stdout.readline()
            docker("compose kill broker")
        wait_for_mean([first])
        docker(f"kill {first}")
        docker("compose start broker")
        wait_for_mean(list_sensors())
        docker(f"start {first}")
        wait_for_mean(list_sensors())
        scale(2)
    finally:
        docker("compose down --volumes")
