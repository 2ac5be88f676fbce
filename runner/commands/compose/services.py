"""Translate a deployment plan into a Compose document."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.runner.commands.compose._memory import base_memory
from vicinal.runner.commands.compose.faults import LINE_PORT, of_the_broker
from vicinal.runner.commands.compose.plan import (
    BROKER,
    GUEST_PORT,
    PORT,
    RECORDER,
    SECRETS,
    STORE,
    DeploymentPlan,
    _secret_key,
)
from vicinal.runner.commands.compose.text import AnchoredMapping
from vicinal.runner.launch.restart_agents import MOST_RESTARTS
from vicinal.runner.show.page._port import PORT as PAGE_PORT

if TYPE_CHECKING:
    from vicinal.runner.commands.compose.plan import HostPlan

# The Mosquitto image is pinned by tag and by multi-platform digest. Update both manually.
MOSQUITTO = "eclipse-mosquitto:2.0.22@sha256:212f89e1eaeb2c322d6441b64396e3346026674db8fa9c27beac293405c32b3c"
PAGE = "page"
_MOSQUITTO_CONF = "/mosquitto/config/mosquitto.conf"
# A custom broker image is set in .env, so that compose.yaml has no machine-specific settings and can be
# committed.
_BROKER_IMAGE = f"${{VICINAL_BROKER_IMAGE:-{MOSQUITTO}}}"
# The location of the directory ./runs on the host machine. The recorder prints this path with the result.
# play.sh sets VICINAL_RUNS to the absolute path.
_RUNS_HERE = "${VICINAL_RUNS:-./runs}"
# Containers run as the user who owns the secret files. Compose mounts those files with their owner and
# permissions unchanged, so other users could not read them.
USER = "${VICINAL_USER:?run vicinal compose first, which makes .env and secrets}"
# Files in a container's temporary file system. ALIVE and READY are read by health checks, and CUTS lists the
# links that the user has cut.
ALIVE, READY, CUTS = "/tmp/alive", "/tmp/ready", "/tmp/cuts"
# The limit on open files in a container. Broker connections and the agents' state files count towards it.
# Some container engines default to 1,024, so the limit is set explicitly. Nearly all engines allow 4,096, so
# request more only when necessary.
_FILES, _FILES_PER_AGENT = 4096, 4
# `docker compose up` shows only the recorder's output. `docker compose logs` shows the other services.
_QUIET = {"attach": False}


def document(plan: DeploymentPlan, images: tuple[str, str], checkout: str | None) -> dict[str, object]:
    """Build the contents of compose.yaml.

    Args:
        plan: the deployment plan.
        images: the agent image and the recorder image.
        checkout: a source checkout to build the images from, relative to the compose file, or None to use
            existing images.
    """
    process = AnchoredMapping(_process(), name="process")
    agent = AnchoredMapping(_agent(plan, images[0]), process, name="agent")
    services: dict[str, Any] = {
        BROKER: AnchoredMapping(_broker(plan), process),
        RECORDER: AnchoredMapping({**_recorder(plan, images[1]), **_build(checkout, "recorder")}, process),
        **({PAGE: AnchoredMapping(_page(images[1]), process)} if plan.page else {}),
    }
    for k, seat in enumerate(plan.seats):
        # Only the first agent service builds the shared image.
        build = _build(checkout if not k else None, "agent")
        services[seat.service] = AnchoredMapping({**build, **_seat(plan, seat)}, agent)
    return {
        "name": plan.name,
        "x-process": process,
        "x-agent": agent,
        "services": services,
        "networks": {"agents": {"internal": True}, **({"outside": {}} if plan.guest or plan.page else {})},
        "configs": {"mosquitto": {"file": "./mosquitto.conf"}},
        "secrets": {_secret_key(name): {"file": f"./secrets/{name}"} for name in _secrets(plan)},
        **({"volumes": {_store(seat): {} for seat in plan.seats}} if plan.restart else {}),
    }


def memory_of(agents: int) -> int:
    """Return the lowest default memory limit in MiB for a process with this many agents."""
    return base_memory(agents)


def _process() -> dict[str, object]:
    """Return the settings of every container: unprivileged, read-only, internal network, bounded logs."""
    return {
        "user": USER,
        "read_only": True,
        "init": True,
        "cap_drop": ["ALL"],
        "security_opt": ["no-new-privileges:true"],
        "networks": ["agents"],
        "restart": "no",
        "stop_grace_period": "10s",
        "logging": {"driver": "json-file", "options": {"max-size": "10m", "max-file": "3"}},
    }


def _broker(plan: DeploymentPlan) -> dict[str, object]:
    # The health check connects anonymously and expects to be refused (exit code 5). A refusal shows that the
    # broker is running and its certificate is valid.
    asked = f"mosquitto_sub -h localhost -p {PORT} --cafile {SECRETS}/ca.pem -t health -W 3"
    return {
        "image": _BROKER_IMAGE,
        **_QUIET,
        **_files(sum(len(seat.agents) for seat in plan.seats)),
        **_restart(plan),
        **of_the_broker(plan.harm, _MOSQUITTO_CONF),
        "configs": [{"source": "mosquitto", "target": _MOSQUITTO_CONF}],
        "secrets": _broker_secrets(plan),
        # Replace the volumes that the image declares with tmpfs.
        "tmpfs": ["/mosquitto/data:size=1m", "/mosquitto/log:size=1m"],
        "healthcheck": _health(["CMD-SHELL", f"{asked} >/dev/null 2>&1; test $$? -eq 5"], "5s"),
        **_limits("1.0", plan._limits.broker, 32),
        **(
            {"networks": ["agents", "outside"], "ports": [f"127.0.0.1:{GUEST_PORT}:{GUEST_PORT}"]}
            if plan.guest
            else {}
        ),
    }


def _recorder(plan: DeploymentPlan, image: str) -> dict[str, object]:
    files = f"{SECRETS}/scenario.json --access {SECRETS}/recorder.json".split()
    runs = ["--runs", "/runs", "--called", _RUNS_HERE]
    return {
        **_image(image),
        "command": ["vicinal", "record", *files, *runs, "--ready", READY],
        "secrets": [*_recorder_secrets(plan), *_mount_code(plan)],
        # The recorder's container also injects faults. It shares the broker's process namespace so that it
        # can kill the broker.
        **({"pid": f"service:{BROKER}"} if plan.harm and plan.harm.broker else {}),
        "volumes": [
            {"type": "bind", "source": "./runs", "target": "/runs", "bind": {"create_host_path": False}}
        ],
        "tmpfs": ["/tmp:mode=1777,size=16m"],
        "environment": {"MPLCONFIGDIR": "/tmp"},
        "healthcheck": _health(["CMD", "test", "-f", READY], "2s"),
        "depends_on": _after(BROKER),
        **_limits("1.0", plan._limits.recorder, 128),
    }


def _page(image: str) -> dict[str, object]:
    """Return the web page service. It reads the run directory, observes the broker, and is published on
    localhost only.
    """
    asked = f"import urllib.request; urllib.request.urlopen('http://127.0.0.1:{PAGE_PORT}/run', timeout=4)"
    return {
        **_image(image),
        **_QUIET,
        "command": ["vicinal", "page", "/runs", "--bind", "0.0.0.0", "--port", str(PAGE_PORT)],
        # The web page needs only the CA certificate. It reads its broker credentials from the run directory.
        "secrets": ["ca.pem"],
        "volumes": [
            {
                "type": "bind",
                "source": "./runs",
                "target": "/runs",
                "read_only": True,
                "bind": {"create_host_path": False},
            }
        ],
        "networks": ["agents", "outside"],
        "ports": [f"127.0.0.1:{PAGE_PORT}:{PAGE_PORT}"],
        "healthcheck": _health(["CMD", "python", "-c", asked], "5s"),
        # Start the web page once the recorder is healthy, because the run directory exists by then.
        "depends_on": _after(RECORDER),
        **_limits("0.5", 512, 64),
    }


def _agent(plan: DeploymentPlan, image: str) -> dict[str, object]:
    """Return the settings shared by all agent services."""
    command = ["python", "-P", "-m", "vicinal.node", "--part", f"{SECRETS}/part.json", "--stay", "--quiet"]
    lives = ["--lives", f"{STORE}/lives"] if plan.restart else []
    faults = ["--faults", f"{RECORDER}:{LINE_PORT}"] if plan.harm else []
    most = max(len(seat.agents) for seat in plan.seats)
    return {
        **_image(image),
        **_QUIET,
        **_files(most),
        "command": [*command, "--alive", ALIVE, "--cuts", CUTS, *lives, *faults],
        **_restart(plan),
        "tmpfs": ["/tmp:mode=1777,size=1m"],
        # The agent process touches the ALIVE file every 2 s. The check fails if the file is 15 s old.
        "healthcheck": _health(["CMD-SHELL", f'test -n "$$(find {ALIVE} -mmin -0.25)"'], "15s"),
        # Wait for the recorder so that the first round is recorded.
        "depends_on": _after(BROKER, RECORDER),
        **_limits("1.0" if most > 1 else "0.5", plan._limits.agent, 32),
    }


def _seat(plan: DeploymentPlan, seat: HostPlan) -> dict[str, object]:
    volume = {"type": "volume", "source": _store(seat), "target": STORE}
    return {
        # Each container gets only its own agents' configuration.
        "secrets": [{"source": f"{seat.service}.json", "target": "part.json"}, "ca.pem", *_mount_code(plan)],
        **({"volumes": [volume]} if plan.restart else {}),
    }


def _image(image: str) -> dict[str, object]:
    # Never pull an image whose name has no registry or user prefix. Docker would fetch an unrelated image of
    # that name from Docker Hub.
    return {"image": image, **({"pull_policy": "never"} if "/" not in image else {})}


def _build(checkout: str | None, target: str) -> dict[str, object]:
    if checkout is None:
        return {}
    # Escape dollar signs, which Compose would otherwise interpolate.
    context = checkout.replace("$", "$$")
    build = {"context": context, "dockerfile": "docker/Dockerfile", "target": target}
    # The build argument is listed without a value, so Compose takes it from the environment. If the variable
    # is not set, Compose omits the argument.
    return {"build": {**build, "args": ["VICINAL_PYTHON_IMAGE"]}}


def _restart(plan: DeploymentPlan) -> dict[str, object]:
    return {"restart": f"on-failure:{MOST_RESTARTS}"} if plan.restart else {}


def _health(test: list[str], interval: str) -> dict[str, object]:
    return {"test": test, "interval": interval, "timeout": "5s", "retries": 6, "start_period": "60s"}


def _after(*services: str) -> dict[str, object]:
    return {service: {"condition": "service_healthy"} for service in services}


def _limits(cpus: str, mebibytes: int, pids: int) -> dict[str, object]:
    return {"deploy": {"resources": {"limits": {"cpus": cpus, "memory": f"{mebibytes}M", "pids": pids}}}}


def _files(agents: int) -> dict[str, object]:
    return {"ulimits": {"nofile": max(_FILES, _FILES_PER_AGENT * agents)}}


def _store(seat: HostPlan) -> str:
    return f"{seat.service}-store"


def _broker_secrets(plan: DeploymentPlan) -> list[str]:
    guests = {None: [], "password": ["guest-acl", "guest-passwords"], "certificate": ["guest-acl"]}
    return ["ca.pem", "broker.pem", "broker-key.pem", "broker-acl", "broker-passwords", *guests[plan.guest]]


def _recorder_secrets(plan: DeploymentPlan) -> list[str]:
    certificate = ["recorder.pem", "recorder-key.pem"] if plan.harm else []
    return ["ca.pem", "scenario.json", "recorder.json", *certificate]


def _mount_code(plan: DeploymentPlan) -> list[str | dict[str, str]]:
    """Return the Compose secrets that mount the user's modules and data files in a container. Each file keeps
    its relative path under the secrets directory.
    """
    return [
        name if _secret_key(name) == name else {"source": _secret_key(name), "target": f"{SECRETS}/{name}"}
        for name in plan.modules
    ]


def _secrets(plan: DeploymentPlan) -> list[str]:
    parts = [f"{seat.service}.json" for seat in plan.seats]
    return [*dict.fromkeys([*_broker_secrets(plan), *_recorder_secrets(plan)]), *plan.modules, *parts]
