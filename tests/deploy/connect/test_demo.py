"""The containers of docker/services can be stopped and started at will."""

import os
import re
import shlex
import subprocess
import time
import uuid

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
        yaml.safe_dump({"services": {name: {"volumes": [*mounts]} for name in ("broker", *"abc")}})
    )
    files = os.pathsep.join([str(FILE), str(override)])
    project = {"COMPOSE_PROJECT_NAME": f"vicinal-test-{uuid.uuid4().hex[:8]}", "COMPOSE_FILE": files}
    options = {"env": os.environ | project, "stdin": subprocess.DEVNULL, "text": True}

    def compose(words):
        done = subprocess.run(["docker", "compose", *words.split()], capture_output=True, **options)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def wait_for(**means):
        deadline = time.monotonic() + WAIT
        for service, mean in means.items():
            while re.findall(r"mean (\S+)", logs := compose(f"logs {service}"))[-1:] != [f"{mean:.1f}"]:
                assert time.monotonic() < deadline, logs
                time.sleep(0.5)

    try:
        compose("up --detach")
        wait_for(a=22, b=22, c=22)
        watch = shlex.split(re.search(r"docker compose exec .*", FILE.read_text())[0])
        with subprocess.Popen(watch, stdout=subprocess.PIPE, start_new_session=True, **options) as watching:
            assert " -> " in watching.stdout.readline()
            compose("kill broker")
        wait_for(a=18, b=21, c=27)
        compose("stop c")
        compose("start broker")
        wait_for(a=19.5, b=19.5)
        compose("kill a")
        compose("start c")
        wait_for(b=24, c=24)
        compose("restart broker")
        compose("start a")
        wait_for(a=22, b=22, c=22)
    finally:
        compose("down --volumes")
