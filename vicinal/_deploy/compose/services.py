"""Translate a deployment plan into a Compose document."""

from typing import TYPE_CHECKING, Any

from vicinal._deploy.compose.faults import CONTROL_PORT, broker_fault_settings
from vicinal._deploy.compose.plan import (
    AGENT_COMMAND,
    BROKER,
    GUEST_PORT,
    PORT,
    READER_FILE,
    RECORDER,
    SECRETS_PATH,
    STORE_PATH,
    DeploymentPlan,
    secret_name_for_file,
)
from vicinal._deploy.compose.yaml_writer import AnchoredMapping
from vicinal._deploy.hash_seed import SHARED_HASH_SEED
from vicinal._show.page.address import DEFAULT_PAGE_PORT as PAGE_PORT
from vicinal._show.page.address import PAGE_PORT_VARIABLE
from vicinal.runner._launch.hosts.restart_agents import MAX_RESTARTS

if TYPE_CHECKING:
    from vicinal._deploy.compose.plan import HostPlan

# The Mosquitto image is pinned by tag and by multi-platform digest. Update both manually.
MOSQUITTO_IMAGE = (
    "eclipse-mosquitto:2.0.22@sha256:212f89e1eaeb2c322d6441b64396e3346026674db8fa9c27beac293405c32b3c"
)
PAGE_SERVICE = "page"
MOSQUITTO_CONF_PATH = "/mosquitto/config/mosquitto.conf"
# A custom broker image is set in .env, so that compose.yaml has no machine-specific settings and can be
# committed.
_BROKER_IMAGE = f"${{VICINAL_BROKER_IMAGE:-{MOSQUITTO_IMAGE}}}"
# The location of the directory ./runs on the host machine. The recorder prints this path with the result.
# play.sh sets VICINAL_RUNS to the absolute path.
_HOST_RUNS_PATH = "${VICINAL_RUNS:-./runs}"
# Containers run as the user who owns the secret files. Compose mounts those files with their owner and
# permissions unchanged, so other users could not read them.
CONTAINER_USER = "${VICINAL_USER:?run vicinal compose first, which makes .env and secrets}"
# The id of the run for which the secrets were generated. It is in .env, so that compose.yaml can be
# committed.
_RUN_ID = "${VICINAL_RUN:-run}"
# Files in a container's temporary file system. Health checks read the first two, and the third lists the
# links that the user has cut.
ALIVE_FILE = "/tmp/alive"
READY_FILE = "/tmp/ready"
CUTS_FILE = "/tmp/cuts"
# The limit on open files in a container. Broker connections and the agents' state files count towards it.
# Some container engines default to 1,024, so the limit is set explicitly. Nearly all engines allow 4,096, so
# request more only when necessary.
_BASE_OPEN_FILES = 4096
# The open files that each agent needs. A container with many agents gets this many for each.
_FILES_PER_AGENT = 4
# `docker compose up` shows only the recorder's output. `docker compose logs` shows the other services.
_QUIET = {"attach": False}


def build_compose_document(
    plan: DeploymentPlan, images: tuple[str, str], checkout: str | None, dockerfile: str = "docker/Dockerfile"
) -> dict[str, object]:
    """Build the contents of compose.yaml.

    Args:
        plan: the deployment plan.
        images: the agent image and the recorder image.
        checkout: the folder to build the images from, relative to the compose file, or None to use existing
            images.
        dockerfile: the Dockerfile, relative to that folder.
    """
    process = AnchoredMapping(_common_container_settings(), name="process")
    agent = AnchoredMapping(_shared_agent_settings(plan, images[0]), process, name="agent")
    services: dict[str, Any] = {
        BROKER: AnchoredMapping(_broker_service(plan), process),
        RECORDER: AnchoredMapping(
            {**_recorder_service(plan, images[1]), **_build_settings(checkout, dockerfile, "recorder")},
            process,
        ),
        **({PAGE_SERVICE: AnchoredMapping(_page_service(plan, images[1]), process)} if plan.page else {}),
    }
    for k, host in enumerate(plan.seats):
        # Only the first agent service builds the shared image.
        build = _build_settings(checkout if k == 0 else None, dockerfile, "agent")
        services[host.service] = AnchoredMapping({**build, **_host_service(plan, host)}, agent)
    return {
        "name": plan.name,
        "x-process": process,
        "x-agent": agent,
        "services": services,
        "networks": _declare_networks(plan),
        "configs": {"mosquitto": {"file": "./mosquitto.conf"}},
        "secrets": {
            secret_name_for_file(name): {"file": _escape_dollars(f"./secrets/{name}")}
            for name in _declare_secrets(plan)
        },
        **({"volumes": {store_volume_name(host): {} for host in plan.seats}} if plan.has_stores else {}),
    }


def _declare_networks(plan: DeploymentPlan) -> dict[str, object]:
    """Return the project's networks. Docker publishes ports only from ``outside``, which is not internal.

    The page serves the private inputs, so it shares no network with the agents. It meets the broker on
    ``observers``.
    """
    networks: dict[str, object] = {"agents": {"internal": True}}
    if plan.page:
        networks["observers"] = {"internal": True}
    if plan.guest or plan.page:
        networks["outside"] = {}
    return networks


def _common_container_settings() -> dict[str, object]:
    """Return the settings of every container: unprivileged, read-only, internal network, bounded logs."""
    return {
        "user": CONTAINER_USER,
        # Compose replaces a running container only if its settings change, and new secrets are no setting.
        "labels": {"vicinal.run": _RUN_ID},
        "read_only": True,
        "init": True,
        "cap_drop": ["ALL"],
        "security_opt": ["no-new-privileges:true"],
        "networks": ["agents"],
        "restart": "no",
        "stop_grace_period": "10s",
        "logging": {"driver": "json-file", "options": {"max-size": "10m", "max-file": "3"}},
    }


def _broker_service(plan: DeploymentPlan) -> dict[str, object]:
    # The health check connects anonymously and expects to be refused (exit code 5). A refusal shows that the
    # broker is running and its certificate is valid.
    probe_command = f"mosquitto_sub -h localhost -p {PORT} --cafile {SECRETS_PATH}/ca.pem -t health -W 3"
    reader = {}
    if plan.reader:
        reader["environment"] = {"XDG_CONFIG_HOME": SECRETS_PATH}
        probe_command = f"XDG_CONFIG_HOME=/ {probe_command}"  # without the reader's login
    return {
        **reader,
        "image": _BROKER_IMAGE,
        **_QUIET,
        **_open_file_limits(sum(len(host.agents) for host in plan.seats)),
        **_restart_policy(plan),
        **broker_fault_settings(plan.harm, MOSQUITTO_CONF_PATH),
        "configs": [{"source": "mosquitto", "target": MOSQUITTO_CONF_PATH}],
        "secrets": broker_secret_names(plan),
        # Replace the volumes that the image declares with tmpfs.
        "tmpfs": ["/mosquitto/data:size=1m", "/mosquitto/log:size=1m"],
        "healthcheck": _health_check(["CMD-SHELL", f"{probe_command} >/dev/null 2>&1; test $$? -eq 5"], "5s"),
        **_resource_limits("1.0", plan._limits.broker, 32),
        **_broker_network_settings(plan),
    }


def _broker_network_settings(plan: DeploymentPlan) -> dict[str, object]:
    networks = ["agents", "observers"] if plan.page else ["agents"]
    if plan.guest:
        return {"networks": [*networks, "outside"], "ports": [f"127.0.0.1:{GUEST_PORT}:{GUEST_PORT}"]}
    return {"networks": networks} if plan.page else {}


def _recorder_service(plan: DeploymentPlan, image: str) -> dict[str, object]:
    files = f"{SECRETS_PATH}/scenario.json --access {SECRETS_PATH}/recorder.json".split()
    runs = ["--runs", "/runs", "--called", _HOST_RUNS_PATH]
    return {
        **_image_settings(image),
        "command": ["vicinal", "record", *files, *runs, "--ready", READY_FILE],
        "working_dir": SECRETS_PATH,
        "secrets": [*recorder_secret_names(plan), *_mount_files(*plan.modules, *plan.arrays)],
        # The recorder's container also injects faults. It shares the broker's process namespace so that it
        # can kill the broker.
        **({"pid": f"service:{BROKER}"} if plan.harm and plan.harm.broker else {}),
        "volumes": [
            {"type": "bind", "source": "./runs", "target": "/runs", "bind": {"create_host_path": False}}
        ],
        "tmpfs": ["/tmp:mode=1777,size=16m"],
        "environment": {"MPLCONFIGDIR": "/tmp", **SHARED_HASH_SEED},
        "healthcheck": _health_check(["CMD", "test", "-f", READY_FILE], "2s"),
        "depends_on": _depends_on(BROKER),
        **_resource_limits("1.0", plan._limits.recorder, 128),
    }


def _page_service(plan: DeploymentPlan, image: str) -> dict[str, object]:
    """Return the web page service. It reads the run directory, observes the broker, and is published on
    localhost only.
    """
    # Any answer will do, because the probe has no token.
    probe_command = (
        f"import http.client; page = http.client.HTTPConnection('127.0.0.1', {PAGE_PORT}, timeout=4); "
        "page.request('GET', '/'); page.getresponse()"
    )
    published_port = f"${{{PAGE_PORT_VARIABLE}:-{PAGE_PORT}}}"
    return {
        **_image_settings(image),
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
        "networks": ["observers", "outside"],
        "ports": [f"127.0.0.1:{published_port}:{PAGE_PORT}"],
        "environment": {PAGE_PORT_VARIABLE: published_port},  # for the address in its log
        "healthcheck": _health_check(["CMD", "python", "-c", probe_command], "5s"),
        # Start the web page once the recorder is healthy, because the run directory exists by then.
        "depends_on": _depends_on(RECORDER),
        **_resource_limits("0.5", plan._limits.page, 64),
    }


def _shared_agent_settings(plan: DeploymentPlan, image: str) -> dict[str, object]:
    """Return the settings shared by all agent services."""
    incarnation_options = ["--lives", f"{STORE_PATH}/{_RUN_ID}.lives"] if plan.has_stores else []
    faults = ["--faults", f"{RECORDER}:{CONTROL_PORT}"] if plan.harm else []
    max_agents = max(len(host.agents) for host in plan.seats)
    return {
        **_image_settings(image),
        **_QUIET,
        **_open_file_limits(max_agents),
        "command": [
            *AGENT_COMMAND,
            "--alive",
            ALIVE_FILE,
            "--cuts",
            CUTS_FILE,
            *incarnation_options,
            *faults,
        ],
        "working_dir": SECRETS_PATH,  # the scenario's files are there, under their relative paths
        "environment": dict(SHARED_HASH_SEED),
        **_restart_policy(plan),
        "tmpfs": ["/tmp:mode=1777,size=1m"],
        # The agent process touches ALIVE_FILE every 2 s. The check fails if the file is 15 s old.
        "healthcheck": _health_check(["CMD-SHELL", f'test -n "$$(find {ALIVE_FILE} -mmin -0.25)"'], "15s"),
        # Wait for the recorder so that the first round is recorded.
        "depends_on": _depends_on(BROKER, RECORDER),
        **_resource_limits("1.0" if max_agents > 1 else "0.5", plan._limits.agent, 32),
    }


def _host_service(plan: DeploymentPlan, host: HostPlan) -> dict[str, object]:
    volume = {"type": "volume", "source": store_volume_name(host), "target": STORE_PATH}
    return {
        # Each container gets only its own agents' configuration and arrays.
        "secrets": [
            {"source": f"{host.service}.json", "target": "part.json"},
            "ca.pem",
            *_mount_files(*plan.modules, *host.arrays),
        ],
        **({"volumes": [volume]} if plan.has_stores else {}),
    }


def _image_settings(image: str) -> dict[str, object]:
    # Never pull an image whose name has no registry or user prefix. Docker would fetch an unrelated image of
    # that name from Docker Hub.
    return {"image": image, **({"pull_policy": "never"} if "/" not in image else {})}


def _build_settings(checkout: str | None, dockerfile: str, target: str) -> dict[str, object]:
    if checkout is None:
        return {}
    build = {"context": _escape_dollars(checkout), "dockerfile": dockerfile, "target": target}
    # The build argument is listed without a value, so Compose takes it from the environment. If the variable
    # is not set, Compose omits the argument.
    return {"build": {**build, "args": ["VICINAL_PYTHON_IMAGE"]}}


def _escape_dollars(text: str) -> str:
    """Return a user's text so that Compose does not read ``$NAME`` in it as a variable."""
    return text.replace("$", "$$")


def _restart_policy(plan: DeploymentPlan) -> dict[str, object]:
    return {"restart": f"on-failure:{MAX_RESTARTS}"} if plan.restart else {}


def _health_check(test: list[str], interval: str) -> dict[str, object]:
    return {"test": test, "interval": interval, "timeout": "5s", "retries": 6, "start_period": "60s"}


def _depends_on(*services: str) -> dict[str, object]:
    return {service: {"condition": "service_healthy"} for service in services}


def _resource_limits(cpus: str, mebibytes: int, pids: int) -> dict[str, object]:
    return {"deploy": {"resources": {"limits": {"cpus": cpus, "memory": f"{mebibytes}M", "pids": pids}}}}


def _open_file_limits(agents: int) -> dict[str, object]:
    return {"ulimits": {"nofile": max(_BASE_OPEN_FILES, _FILES_PER_AGENT * agents)}}


def store_volume_name(host: HostPlan) -> str:
    return f"{host.service}-store"


def broker_secret_names(plan: DeploymentPlan) -> list[str]:
    guests = {None: [], "password": ["guest-acl", "guest-passwords"], "certificate": ["guest-acl"]}
    names = ["ca.pem", "broker.pem", "broker-key.pem", "broker-acl", "broker-passwords", *guests[plan.guest]]
    return [*names, READER_FILE] if plan.reader else names


def recorder_secret_names(plan: DeploymentPlan) -> list[str]:
    certificate = ["recorder.pem", "recorder-key.pem"] if plan.harm else []
    return ["ca.pem", "scenario.json", "recorder.json", *certificate]


def _mount_files(*names: str) -> list[str | dict[str, str]]:
    """Return the Compose secrets that mount the user's modules and data files in a container. Each file keeps
    its relative path under the secrets directory.
    """
    return [
        name
        if secret_name_for_file(name) == name
        else {"source": secret_name_for_file(name), "target": _escape_dollars(f"{SECRETS_PATH}/{name}")}
        for name in names
    ]


def _declare_secrets(plan: DeploymentPlan) -> list[str]:
    config_files = [f"{host.service}.json" for host in plan.seats]
    return [
        *dict.fromkeys([*broker_secret_names(plan), *recorder_secret_names(plan)]),
        *plan.modules,
        *plan.arrays,
        *config_files,
    ]
