"""Test the garage demo. Its files are checked without Docker, and its documented commands are run on a
real Docker engine.
"""

import json
import os
import shlex
import subprocess
import time
import urllib.request
import uuid
from urllib.parse import urlencode

import pytest
import yaml

from tests.deploy.conftest import DEMOS, TREE
from tests.deploy.test_docker import WAIT
from tests.deploy.test_docker import engine as engine
from tests.docs.blocks import blocks
from vicinal import __version__
from vicinal._standing.files.network import load_network

GARAGE = DEMOS / "garage"
SERVICES = yaml.safe_load((GARAGE / "compose.yaml").read_text())["services"]
# This environment variable may name an additional Compose file, for example one that overrides image names.
OVERRIDE = "VICINAL_TESTS_GARAGE_OVERRIDE"


@pytest.mark.parametrize("folder", [GARAGE, GARAGE / "cars"], ids=["goods", "cars"])
def test_each_member_has_a_valid_input_and_mounts_only_its_own_volumes(folder):
    network = load_network(folder / "garage.toml")
    assert SERVICES.keys() == {*network.graph, "setup", "broker", "page"}
    for member in network.graph:
        network.pool(member, folder / "inputs" / f"{member}.toml")
        own = [f"{member}-files", f"{member}-state"]
        assert [mount.partition(":")[0] for mount in SERVICES[member]["volumes"]] == own
        for kind in ("files", "state"):
            assert f"{member}-{kind}:/volumes/{member}/{kind}" in SERVICES["setup"]["volumes"]
        assert f"{member}-state:/ledgers/{member}" in SERVICES["page"]["volumes"]


def test_the_images_are_current_and_only_the_page_is_published_on_loopback():
    broker = yaml.safe_load((TREE.parent / "compose.yaml").read_text())["services"]["broker"]["image"]
    built = {each["image"]: each["build"]["target"] for each in SERVICES.values() if "build" in each}
    assert built == {f"vicinal-{target}:{__version__}": target for target in ("agent", "recorder")}
    assert {each["image"] for each in SERVICES.values()} == {*built, broker}
    ports = [(name, port) for name, each in SERVICES.items() for port in each.get("ports", ())]
    assert ports == [("page", "127.0.0.1:${VICINAL_PAGE_PORT:-8230}:8230")]


@pytest.mark.parametrize("script", ["setup.sh", "control.sh"])
def test_the_scripts_parse(script):
    subprocess.run(["sh", "-n", GARAGE / script], check=True)


@pytest.mark.docker
@pytest.mark.timeout(4 * WAIT)
def test_the_documented_commands_have_the_documented_effects(engine):
    files = [str(GARAGE / "compose.yaml"), *filter(None, [os.environ.get(OVERRIDE)])]
    environment = os.environ | {
        "COMPOSE_PROJECT_NAME": f"vicinal-test-{uuid.uuid4().hex[:8]}",
        "COMPOSE_FILE": os.pathsep.join(files),
        "VICINAL_PAGE_PORT": "0",
    }
    documented = [command for block in blocks(GARAGE.parent / "README.md") for command in block.commands()]

    def execute(command):
        done = subprocess.run(
            shlex.split(command), env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def follow(part):
        return execute(next(command for command in documented if part in command and "docker" in command))

    def wait_for(member, members, price, limit):
        """Wait until the web page reports that a member's newest decision is confirmed and has the given
        number of participants, price and limit.
        """
        deadline, newest = time.monotonic() + WAIT, None
        while newest != pytest.approx([members, price, limit], abs=1e-3):
            assert time.monotonic() < deadline, f"{member}: {newest}"
            time.sleep(0.5)
            token = execute("docker compose logs page").rpartition("?token=")[2].partition(" ")[0]
            try:
                with urllib.request.urlopen(
                    f"http://{address}/ledger?{urlencode({'member': member, 'token': token})}", timeout=WAIT
                ) as answer:
                    for each in json.load(answer)["latest"][-1:]:
                        confirmed = each["status"] == "confirmed"
                        newest = (
                            [each["members"], *each["price"], *each["limit"]] if confirmed else each["reason"]
                        )
            except OSError as error:  # the page or the agent is still starting
                newest = str(error)
                getattr(error, "close", lambda: None)()

    try:
        execute("docker compose up --detach")
        address = execute("docker compose port page 8230").strip()
        wait_for("ben", 4, price=2, limit=6)
        assert json.loads(follow("control set"))["accepted"]
        wait_for("ben", 4, price=3.5, limit=10.5)
        follow("kill cafe")
        wait_for("ben", 3, price=11 / 3, limit=10.333)
        follow("start cafe")
        wait_for("cafe", 4, price=3.5, limit=5.5)
        follow("cut anna ben")
        follow("cut cafe dana")
        wait_for("ben", 2, price=6, limit=8)
        wait_for("anna", 2, price=1, limit=5)
        follow("heal")
        wait_for("ben", 4, price=3.5, limit=10.5)
        compared = follow("vicinal ledger")
        assert "conflicts: 0" in compared
        assert "Largest sum of the recorded limits: 22\n" in compared
    finally:
        follow("down --volumes")
