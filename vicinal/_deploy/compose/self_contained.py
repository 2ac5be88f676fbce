"""Convert a Compose document into one that needs nothing but Docker.

A ``setup`` service writes each service's secrets into a separate volume. The broker and the agents exit after
the recorder has finished, so that the next ``docker compose up`` starts a new run with new secrets. Only
the page stays, to show the result.
"""

from typing import TYPE_CHECKING, Any

from vicinal._deploy.compose.memory_limits import OOM_KILL_TEST
from vicinal._deploy.compose.plan import BROKER, RECORDER, SECRETS_PATH
from vicinal._deploy.compose.services import PAGE_SERVICE, store_volume_name
from vicinal._deploy.compose.yaml_writer import AnchoredMapping

if TYPE_CHECKING:
    from vicinal._deploy.compose.plan import DeploymentPlan

SETUP_SERVICE = "setup"
PROJECT = "/project"  # the setup container's mount point for the project directory
VOLUMES = "/volumes"  # the setup container's mount point for all named volumes
# The volume `state` coordinates the containers' shutdown. It holds no secrets, and the broker and the agents
# mount it read-only. While they run, they hold a shared lock on the file ACTIVE in this volume. They exit
# when the recorder's container creates the file FINISHED there. Agents also lock the file AGENTS, so that the
# broker can outlast them. They would otherwise try to reconnect to a host name that no longer exists.
STATE = "state"
STATE_PATH = "/run/state"
ACTIVE = "active"
FINISHED = "finished"
AGENTS = "agents"
SUPERVISOR_FILE = "supervise.sh"  # the name of SUPERVISOR_SCRIPT in this volume
SUPERVISOR_SCRIPT = f"""exec 9< {STATE_PATH}/{ACTIVE} 8< {STATE_PATH}/{AGENTS}
flock -s 9
if [ "$1" = python ]; then flock -s 8; wait_for_agents=:; else wait_for_agents='flock -x 8'; fi
[ ! -e {STATE_PATH}/{FINISHED} ] || exit 0
"$@" &
child=$!
trap 'kill $child; wait $child; exit $?' TERM INT
(until [ -e {STATE_PATH}/{FINISHED} ]; do sleep 1; done; $wait_for_agents; kill $child) &
wait $child
code=$?
if [ $code = 137 ] && {OOM_KILL_TEST}; then
    echo "out of memory; raise this service's limit with vicinal compose --memory, or in compose.yaml" >&2
fi
exit $code
"""
_SUPERVISED = ["sh", f"{STATE_PATH}/{SUPERVISOR_FILE}"]
_ENTRYPOINT_COMMAND = ["python", "-P", "-m", "vicinal._deploy.compose.entrypoints"]
_RUNS = "./runs:/runs"  # with this short syntax, Docker creates a missing directory
# Start as root, so that the entry point can switch to the user who owns ./runs. The container's init process
# needs the KILL capability to forward signals.
_SWITCHES_USER = {"user": "0:0", "cap_add": ["SETUID", "SETGID", "KILL"], "working_dir": "/"}


def secrets_volume(service: str) -> str:
    """Return the name of the volume that holds a service's secrets."""
    return f"{service}-secrets"


def make_self_contained(document: dict[str, Any], plan: DeploymentPlan, user: int) -> dict[str, Any]:
    """Return a self-contained version of a Compose document, whose broker and agents run as ``user``."""
    process = AnchoredMapping({**document["x-process"], "user": f"{user}:{user}"}, name="process")
    # `docker compose up` shows the agents' errors, and what the user's code prints.
    shared = {**document["x-agent"].own, "attach": True, "entrypoint": _SUPERVISED}
    agent = AnchoredMapping(shared, process, name="agent")
    settings_by_service = {
        name: _replace_secrets_with_volumes(name, service.own)
        for name, service in document["services"].items()
    }
    volumes = [
        STATE,
        *map(secrets_volume, settings_by_service),
        *(store_volume_name(host) for host in plan.seats if plan.has_stores),
    ]
    settings_by_service[BROKER] |= {
        "entrypoint": _SUPERVISED,
        "command": ["mosquitto", "-c", f"{SECRETS_PATH}/mosquitto.conf"],
        "depends_on": {SETUP_SERVICE: {"condition": "service_completed_successfully"}},
    }
    settings_by_service[RECORDER] |= {
        **_SWITCHES_USER,
        "entrypoint": [*_ENTRYPOINT_COMMAND, "record"],
        "volumes": [f"{secrets_volume(RECORDER)}:{SECRETS_PATH}:ro", f"{STATE}:{STATE_PATH}", _RUNS],
    }
    if plan.page:
        settings_by_service[PAGE_SERVICE] |= {
            **_SWITCHES_USER,
            "entrypoint": [*_ENTRYPOINT_COMMAND, "page"],
            "volumes": [*_list_mounts(PAGE_SERVICE), f"{_RUNS}:ro"],
        }
    services = {
        name: AnchoredMapping(settings, process if name in (BROKER, RECORDER, PAGE_SERVICE) else agent)
        for name, settings in settings_by_service.items()
    }
    setup = _setup_service(services[RECORDER], volumes)
    if plan.page:
        # It prints the page's address, because `up` would never return if it followed the page's log.
        setup["environment"] = dict(services[PAGE_SERVICE]["environment"])
    if plan.arrays:  # loading the scenario copies them there
        setup["tmpfs"] = [f"/tmp:mode=1777,size={plan._limits.recorder}m"]
    return {
        "name": document["name"],
        "x-process": process,
        "x-agent": agent,
        "services": {SETUP_SERVICE: setup, **services},
        "networks": document["networks"],
        "volumes": {name: {} for name in volumes},
    }


def _replace_secrets_with_volumes(name: str, settings: dict[str, Any]) -> dict[str, Any]:
    """Return a service's settings with volumes in place of secret files on the host."""
    kept = {key: value for key, value in settings.items() if key not in ("secrets", "configs")}
    return {**kept, "volumes": [*_list_mounts(name), *settings.get("volumes", ())]}


def _list_mounts(service: str) -> list[str]:
    return [f"{secrets_volume(service)}:{SECRETS_PATH}:ro", f"{STATE}:{STATE_PATH}:ro"]


def _setup_service(recorder: dict[str, object], volumes: list[str]) -> dict[str, object]:
    """Return the service that generates the secrets. It uses the recorder's image and limits."""
    inherited = ("image", "pull_policy", "read_only", "init", "cap_drop", "security_opt", "tmpfs", "deploy")
    return {
        **{key: recorder[key] for key in inherited if key in recorder},
        "command": [*_ENTRYPOINT_COMMAND, "setup"],
        "user": "0:0",
        "cap_add": ["CHOWN", "DAC_OVERRIDE", "FOWNER"],
        "network_mode": "none",
        "volumes": [f".:{PROJECT}:ro", _RUNS, *(f"{name}:{VOLUMES}/{name}" for name in volumes)],
    }
