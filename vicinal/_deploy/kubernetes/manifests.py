"""Translate a deployment plan into Kubernetes objects: agents, broker, recorder and network policies."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal._deploy.compose.memory_limits import OOM_KILL_TEST
from vicinal._deploy.compose.plan import (
    AGENT_COMMAND,
    BROKER,
    CLUSTER_WAIT_SECONDS,
    PORT,
    SECRETS_PATH,
    STORE_PATH,
)
from vicinal._deploy.compose.services import (
    ALIVE_FILE,
    MOSQUITTO_CONF_PATH,
    MOSQUITTO_IMAGE,
    READY_FILE,
    broker_secret_names,
)
from vicinal._deploy.hash_seed import SHARED_HASH_SEED
from vicinal._deploy.kubernetes import nats_chart
from vicinal._deploy.kubernetes.pods import (
    APP_LABELS,
    COMPONENT_LABEL,
    KubernetesObject,
    command_health_check,
    component_labels,
    ephemeral_volume,
    image_settings,
    resource_limits,
    secret_file_mounts,
    unprivileged_pod_template,
)
from vicinal.runner._launch.hosts.restart_agents import MAX_RESTARTS

if TYPE_CHECKING:
    from vicinal._deploy.compose.plan import DeploymentPlan

AGENTS = "agents"
RECORDER = "recorder"
RUNS = "runs"
# The annotation that holds the run's id. play.sh tells its own objects from those of other runs by it.
RUN_ANNOTATION = "vicinal/run"
# The memory that is enough to copy a run directory.
READER_MIB = 64
# The maximum number of bytes to put in one Secret. Kubernetes limits a Secret's values to 1 MiB, and etcd
# limits a request, which holds the values in base64, to 1.5 MiB.
MAX_SECRET_BYTES = 900_000
# Secrets with more bytes than this need `kubectl apply --server-side`. Plain `kubectl apply` copies an object
# into its annotations, which hold only 256 KiB.
MAX_APPLY_BYTES = 180_000
# Maps each pod's environment variables to the Kubernetes Job annotations that supply them. SEAT is the pod's
# index in the Job, and LOST counts the earlier pods with that index that failed.
_POD_ANNOTATION_VARIABLES = {"SEAT": "job-completion-index", "LOST": "job-index-failure-count"}
_RESTART_COUNT_FILE = f"{STORE_PATH}/lives"
# This script runs a pod's agent process and restarts the process if it is killed. Letting Kubernetes restart
# the container would not work, because the Job would then not count failed pods. That count tells the agents
# in a replacement pod that they are rejoining a run; without it, they would wait forever in round 0. If the
# process was killed for lack of memory, the script exits instead, so that the pod's status shows the cause.
# A replacement pod has empty stores, so its agents tell the recorder when it started.
_RESTART_SCRIPT = f"""echo "$LOST" > {_RESTART_COUNT_FILE}
[ "$LOST" = 0 ] || set -- "$@" --replaced-at "`date +%s`"
trap 'kill $!; wait $!; exit 143' TERM
for _ in `seq {MAX_RESTARTS}`; do
    "$@" --lives {_RESTART_COUNT_FILE} &
    wait $!
    code=$?
    [ $code -gt 128 ] || break
    if {OOM_KILL_TEST}; then break; fi
done
exit $code"""
# This script delays the agents until the recorder's DNS name resolves, so that the first round is recorded.
# The name resolves only once the recorder has subscribed at the broker.
_WAIT_FOR_RECORDER_SCRIPT = f"""import signal, socket, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
while True:
    try:
        socket.getaddrinfo("{RECORDER}", None)
        break
    except OSError:
        time.sleep(1)"""


def build_kubernetes_objects(
    plan: DeploymentPlan, images: tuple[str, str], broker_image: str | None, shares: int
) -> dict[str, list[KubernetesObject]]:
    """Return the Kubernetes objects, grouped by file name.

    Args:
        plan: the deployment plan.
        images: the agent image and the recorder image.
        broker_image: a Mosquitto 2 image to use instead of the pinned one.
        shares: the number of Secrets that hold the agents' configurations.
    """
    return {
        **({} if plan.nats else {"broker.yaml": _broker_objects(plan, broker_image or MOSQUITTO_IMAGE)}),
        "recorder.yaml": _recorder_objects(plan, images[1]),
        "agents.yaml": [_agents_job(plan, images[0], shares)],
        "network.yaml": _network_policies(plan),
    }


def build_kustomization(
    plan: DeploymentPlan,
    namespace: str,
    resources: Sequence[str],
    secrets: Mapping[str, Mapping[str, str]],
    run: str,
) -> KubernetesObject:
    """Return the contents of kustomization.yaml, the entry point for ``kubectl apply -k``.

    Args:
        plan: the deployment plan.
        namespace: the namespace of all objects.
        resources: the names of the manifest files.
        secrets: for each Secret, the file name of each key.
        run: the run's id, with which every object is annotated. play.sh needs it.
    """
    return {
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "namespace": namespace,
        "resources": list(resources),
        "labels": [{"pairs": {**APP_LABELS, "app.kubernetes.io/instance": plan.name}}],
        "commonAnnotations": {RUN_ANNOTATION: run},
        "configMapGenerator": [] if plan.nats else [{"name": BROKER, "files": ["mosquitto.conf"]}],
        # With NATS, disable kustomize's hash suffix, because the Helm chart refers to Secrets by plain name.
        "generatorOptions": {"disableNameSuffixHash": plan.nats},
        "secretGenerator": [
            {"name": name, "files": [f"{key}=secrets/{file}" for key, file in files.items()]}
            for name, files in secrets.items()
        ],
    }


def restricted_namespace(name: str) -> KubernetesObject:
    """Return a namespace that enforces the restricted Pod Security Standard."""
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}


def run_copier_pod(image: str, mebibytes: int) -> KubernetesObject:
    """Return a pod for copying the run directory after the recorder's pod has ended."""
    container = {
        "name": "reader",
        **image_settings(image),
        "command": ["sleep", "3600"],
        "volumeMounts": [{"name": RUNS, "mountPath": "/runs", "readOnly": True}],
        **resource_limits("1", mebibytes),
    }
    template = unprivileged_pod_template(
        "reader", [container], [{"name": RUNS, "persistentVolumeClaim": {"claimName": RUNS}}], "Never"
    )
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"generateName": "reader-", **template["metadata"]},
        "spec": {**template["spec"], "terminationGracePeriodSeconds": 1},
    }


def _list_variables(values: Mapping[str, str]) -> list[KubernetesObject]:
    return [{"name": name, "value": value} for name, value in values.items()]


def _agents_job(plan: DeploymentPlan, image: str, shares: int) -> KubernetesObject:
    """Return the Kubernetes Indexed Job that runs the agents' pods. Each pod mounts only its own agents'
    configuration, selected by the pod's index.
    """
    max_agents = max(len(host.agents) for host in plan.seats)
    # The process cannot touch its file during a step, and must not be killed for that.
    alive_minutes = 0.25 + (plan.workload.step_seconds or 0.0) / 60
    restart_wrapper = ["sh", "-c", _RESTART_SCRIPT, "sh"] if plan.restart else []
    config_mount = {
        "name": "parts",
        "mountPath": f"{SECRETS_PATH}/part.json",
        "subPathExpr": "$(SEAT).json",
        "readOnly": True,
    }
    resources = resource_limits("1" if max_agents > 1 else "500m", plan._limits.agent)
    container = {
        "name": "agent",
        **image_settings(image),
        "command": [*restart_wrapper, *AGENT_COMMAND, "--alive", ALIVE_FILE],
        "env": [
            {
                "name": name,
                "valueFrom": {
                    "fieldRef": {"fieldPath": f"metadata.annotations['batch.kubernetes.io/{key}']"}
                },
            }
            for name, key in _POD_ANNOTATION_VARIABLES.items()
        ]
        + _list_variables(SHARED_HASH_SEED),
        "volumeMounts": [
            config_mount,
            *secret_file_mounts("public", ["ca.pem", *plan.modules]),
            {"name": "tmp", "mountPath": "/tmp"},
            {"name": "store", "mountPath": STORE_PATH},
        ],
        "livenessProbe": command_health_check(
            ["sh", "-c", f'test -n "$(find {ALIVE_FILE} -mmin -{alive_minutes:g})"'], 15
        ),
        **resources,
    }
    wait_container = {
        "name": "wait",
        **image_settings(image),
        "command": ["python", "-c", _WAIT_FOR_RECORDER_SCRIPT],
        # The pod reserves no more for this, and --memory can then meet a namespace's minimum.
        **resources,
    }
    volumes = [
        {
            "name": "parts",
            "projected": {"sources": [{"secret": {"name": f"parts-{k}"}} for k in range(shares)]},
        },
        {"name": "public", "secret": {"secretName": "public"}},
        # The agents' saved state survives a process restart, but is lost if the pod is replaced.
        ephemeral_volume("store"),
        ephemeral_volume("tmp"),
    ]
    count = len(plan.seats)
    spec = {
        "completionMode": "Indexed",
        "completions": count,
        "parallelism": count,
        "backoffLimitPerIndex": MAX_RESTARTS if plan.restart else 0,
        "template": unprivileged_pod_template("agent", [container], volumes, "Never", first=[wait_container]),
    }
    return _build_object("batch/v1", "Job", AGENTS, spec)


def _broker_objects(plan: DeploymentPlan, image: str) -> list[KubernetesObject]:
    # The health check connects anonymously and expects to be refused (exit code 5). A refusal shows that the
    # broker is running and its certificate is valid.
    probe_command = f"mosquitto_sub -h localhost -p {PORT} --cafile {SECRETS_PATH}/ca.pem -t health -W 3"
    container = {
        "name": BROKER,
        **image_settings(image),
        "ports": [{"containerPort": PORT}],
        "volumeMounts": [
            # Mount each file separately. If a whole volume is mounted, its files appear as symbolic links,
            # which Mosquitto 2.1 refuses to read.
            {
                "name": "config",
                "mountPath": MOSQUITTO_CONF_PATH,
                "subPath": "mosquitto.conf",
                "readOnly": True,
            },
            *secret_file_mounts("secrets", broker_secret_names(plan)),
            {"name": "data", "mountPath": "/mosquitto/data"},
            {"name": "log", "mountPath": "/mosquitto/log"},
        ],
        "readinessProbe": command_health_check(
            ["sh", "-c", f"{probe_command} >/dev/null 2>&1; test $? -eq 5"], 5
        ),
        **resource_limits("1", plan._limits.broker),
    }
    volumes = [
        {"name": "config", "configMap": {"name": BROKER}},
        {"name": "secrets", "secret": {"secretName": BROKER}},
        ephemeral_volume("data"),
        ephemeral_volume("log"),
    ]
    spec = {
        "replicas": 1,
        "strategy": {"type": "Recreate"},
        "selector": {"matchLabels": component_labels(BROKER)},
        "template": unprivileged_pod_template(BROKER, [container], volumes, "Always"),
    }
    deployment = _build_object("apps/v1", "Deployment", BROKER, spec)
    return [_service(BROKER, {"ports": [{"port": PORT}]}), deployment]


def _recorder_objects(plan: DeploymentPlan, image: str) -> list[KubernetesObject]:
    files = f"{SECRETS_PATH}/scenario.json --access {SECRETS_PATH}/recorder.json".split()
    patience = f"{CLUSTER_WAIT_SECONDS:g}"
    command = ["vicinal", "record", *files, "--runs", "/runs", "--ready", READY_FILE, "--patience", patience]
    container = {
        "name": RECORDER,
        **image_settings(image),
        "command": command,
        "env": _list_variables({"MPLCONFIGDIR": "/tmp", "COLUMNS": "120", **SHARED_HASH_SEED}),
        "volumeMounts": [
            *secret_file_mounts("public", ["ca.pem", *plan.modules]),
            *secret_file_mounts("secrets", ["scenario.json", "recorder.json", *plan.arrays]),
            {"name": RUNS, "mountPath": "/runs"},
            {"name": "tmp", "mountPath": "/tmp"},
        ],
        "readinessProbe": command_health_check(["test", "-f", READY_FILE], 2),
        **resource_limits("1", plan._limits.recorder),
    }
    volumes = [
        {"name": "public", "secret": {"secretName": "public"}},
        {"name": "secrets", "secret": {"secretName": RECORDER}},
        {"name": RUNS, "persistentVolumeClaim": {"claimName": RUNS}},
        ephemeral_volume("tmp"),
    ]
    storage = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = _build_object("v1", "PersistentVolumeClaim", RUNS, storage)
    template = unprivileged_pod_template(RECORDER, [container], volumes, "Never")
    # The recorder exits with 1 if a check fails. Do not retry: the run is already recorded.
    job = _build_object("batch/v1", "Job", RECORDER, {"backoffLimit": 0, "template": template})
    return [_service(RECORDER, {"clusterIP": "None"}), claim, job]


def _network_policies(plan: DeploymentPlan) -> list[KubernetesObject]:
    """Return policies that let agents and the recorder reach only the broker and DNS, with no ingress."""
    broker = {"podSelector": {"matchLabels": component_labels(nats_chart.COMPONENT if plan.nats else BROKER)}}
    clients = {
        "matchLabels": APP_LABELS,
        "matchExpressions": [{"key": COMPONENT_LABEL, "operator": "In", "values": ["agent", RECORDER]}],
    }
    dns_ports = [{"port": 53, "protocol": protocol} for protocol in ("UDP", "TCP")]
    rules = {
        "nobody": {"podSelector": {"matchLabels": APP_LABELS}, "policyTypes": ["Ingress", "Egress"]},
        "clients": {
            "podSelector": clients,
            "policyTypes": ["Egress"],
            "egress": [{"to": [broker], "ports": [{"port": PORT}]}, {"ports": dns_ports}],
        },
        BROKER: {
            "podSelector": broker["podSelector"],
            "policyTypes": ["Ingress"],
            "ingress": [{"from": [{"podSelector": clients}], "ports": [{"port": PORT}]}],
        },
    }
    if plan.nats:
        routes = [{"port": nats_chart.ROUTE_PORT}]
        rules["routes"] = {
            **broker,
            "policyTypes": ["Ingress", "Egress"],
            "ingress": [{"from": [broker], "ports": routes}],
            "egress": [{"to": [broker], "ports": routes}, {"ports": dns_ports}],
        }
    return [
        _build_object("networking.k8s.io/v1", "NetworkPolicy", name, spec) for name, spec in rules.items()
    ]


def _service(name: str, spec: KubernetesObject) -> KubernetesObject:
    return _build_object("v1", "Service", name, {"selector": component_labels(name), **spec})


def _build_object(api_version: str, kind: str, name: str, spec: object) -> KubernetesObject:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}
