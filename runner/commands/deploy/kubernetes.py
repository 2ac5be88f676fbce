"""Translate a deployment plan into Kubernetes objects: agents, broker, recorder and network policies."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.runner.commands.compose._memory import OOM_KILLED
from vicinal.runner.commands.compose.plan import BROKER, PORT, SECRETS, STORE
from vicinal.runner.commands.compose.services import _MOSQUITTO_CONF, ALIVE, MOSQUITTO, READY, _broker_secrets
from vicinal.runner.commands.deploy import nats
from vicinal.runner.commands.deploy.pods import (
    COMPONENT,
    OURS,
    Object,
    empty,
    labels,
    limits,
    mounts,
    pod,
    probe,
    pulled,
)
from vicinal.runner.launch.restart_agents import MOST_RESTARTS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.runner.commands.compose.plan import DeploymentPlan

AGENTS, RECORDER, RUNS = "agents", "recorder", "runs"
# The maximum number of bytes to put in one Secret. Kubernetes limits a Secret's values to 1 MiB, and etcd
# limits a request, which holds the values in base64, to 1.5 MiB.
SECRET_LIMIT = 900_000
# Secrets with more bytes than this need `kubectl apply --server-side`. Plain `kubectl apply` copies an object
# into its annotations, which hold only 256 KiB.
APPLY_LIMIT = 180_000
# Maps each pod's environment variables to the Kubernetes Job annotations that supply them. SEAT is the pod's
# index in the Job, and LOST counts the earlier pods with that index that failed.
_TOLD = {"SEAT": "job-completion-index", "LOST": "job-index-failure-count"}
_LIVES = f"{STORE}/lives"
# This script runs a pod's agent process and restarts the process if it is killed. Letting Kubernetes restart
# the container would not work, because the Job would then not count failed pods. That count tells the agents
# in a replacement pod that they are rejoining a run; without it, they would wait forever in round 0. If the
# process was killed for lack of memory, the script exits instead, so that the pod's status shows the cause.
_AGAIN = f"""echo "$LOST" > {_LIVES}
trap 'kill $!; wait $!; exit 143' TERM
for _ in `seq {MOST_RESTARTS}`; do
    "$@" --lives {_LIVES} &
    wait $!
    code=$?
    [ $code -gt 128 ] || break
    if {OOM_KILLED}; then break; fi
done
exit $code"""
# This script delays the agents until the recorder's DNS name resolves, so that the first round is recorded.
# The name resolves only once the recorder has subscribed at the broker.
_WAIT = f"""import signal, socket, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
while True:
    try:
        socket.getaddrinfo("{RECORDER}", None)
        break
    except OSError:
        time.sleep(1)"""


def objects(
    plan: DeploymentPlan, images: tuple[str, str], broker_image: str | None, shares: int
) -> dict[str, list[Object]]:
    """Return the Kubernetes objects, grouped by file name.

    Args:
        plan: the deployment plan.
        images: the agent image and the recorder image.
        broker_image: a Mosquitto 2 image to use instead of the pinned one.
        shares: the number of Secrets that hold the agents' configurations.
    """
    return {
        **({} if plan.nats else {"broker.yaml": _broker(plan, broker_image or MOSQUITTO)}),
        "recorder.yaml": _recorder(plan, images[1]),
        "agents.yaml": [_agents(plan, images[0], shares)],
        "network.yaml": _network(plan),
    }


def kustomization(
    plan: DeploymentPlan, namespace: str, resources: Sequence[str], secrets: Mapping[str, Mapping[str, str]]
) -> Object:
    """Return the contents of kustomization.yaml, the entry point for ``kubectl apply -k``.

    Args:
        plan: the deployment plan.
        namespace: the namespace of all objects.
        resources: the names of the manifest files.
        secrets: for each Secret, the file name of each key.
    """
    return {
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "namespace": namespace,
        "resources": list(resources),
        "labels": [{"pairs": {**OURS, "app.kubernetes.io/instance": plan.name}}],
        "configMapGenerator": [] if plan.nats else [{"name": BROKER, "files": ["mosquitto.conf"]}],
        # With NATS, disable kustomize's hash suffix, because the Helm chart refers to Secrets by plain name.
        "generatorOptions": {"disableNameSuffixHash": plan.nats},
        "secretGenerator": [
            {"name": name, "files": [f"{key}=secrets/{file}" for key, file in files.items()]}
            for name, files in secrets.items()
        ],
    }


def namespace(name: str) -> Object:
    """Return a namespace that enforces the restricted Pod Security Standard."""
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}


def reader(image: str) -> Object:
    """Return a pod for copying the run directory after the recorder's pod has ended."""
    container = {
        "name": "reader",
        **pulled(image),
        "command": ["sleep", "3600"],
        "volumeMounts": [{"name": RUNS, "mountPath": "/runs", "readOnly": True}],
        **limits("1", 64),
    }
    made = pod("reader", [container], [{"name": RUNS, "persistentVolumeClaim": {"claimName": RUNS}}], "Never")
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"generateName": "reader-", **made["metadata"]},
        "spec": {**made["spec"], "terminationGracePeriodSeconds": 1},
    }


def _agents(plan: DeploymentPlan, image: str, shares: int) -> Object:
    """Return the Kubernetes Indexed Job that runs the agents' pods. Each pod mounts only its own agents'
    configuration, selected by the pod's index.
    """
    most = max(len(seat.agents) for seat in plan.seats)
    again = ["sh", "-c", _AGAIN, "sh"] if plan.restart else []
    command = ["python", "-P", "-m", "vicinal.node", "--part", f"{SECRETS}/part.json", "--stay", "--quiet"]
    parts = {
        "name": "parts",
        "mountPath": f"{SECRETS}/part.json",
        "subPathExpr": "$(SEAT).json",
        "readOnly": True,
    }
    container = {
        "name": "agent",
        **pulled(image),
        "command": [*again, *command, "--alive", ALIVE],
        "env": [
            {
                "name": name,
                "valueFrom": {
                    "fieldRef": {"fieldPath": f"metadata.annotations['batch.kubernetes.io/{key}']"}
                },
            }
            for name, key in _TOLD.items()
        ],
        "volumeMounts": [
            parts,
            *mounts("public", ["ca.pem", *plan.modules]),
            {"name": "tmp", "mountPath": "/tmp"},
            {"name": "store", "mountPath": STORE},
        ],
        "livenessProbe": probe(["sh", "-c", f'test -n "$(find {ALIVE} -mmin -0.25)"'], 15),
        **limits("1" if most > 1 else "500m", plan._limits.agent),
    }
    waiting = {"name": "wait", **pulled(image), "command": ["python", "-c", _WAIT], **limits("100m", 64)}
    volumes = [
        {
            "name": "parts",
            "projected": {"sources": [{"secret": {"name": f"parts-{k}"}} for k in range(shares)]},
        },
        {"name": "public", "secret": {"secretName": "public"}},
        # The agents' saved state survives a process restart, but is lost if the pod is replaced.
        empty("store"),
        empty("tmp"),
    ]
    count = len(plan.seats)
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": AGENTS},
        "spec": {
            "completionMode": "Indexed",
            "completions": count,
            "parallelism": count,
            "backoffLimitPerIndex": MOST_RESTARTS if plan.restart else 0,
            "template": pod("agent", [container], volumes, "Never", first=[waiting]),
        },
    }


def _broker(plan: DeploymentPlan, image: str) -> list[Object]:
    # The health check connects anonymously and expects to be refused (exit code 5). A refusal shows that the
    # broker is running and its certificate is valid.
    asked = f"mosquitto_sub -h localhost -p {PORT} --cafile {SECRETS}/ca.pem -t health -W 3"
    container = {
        "name": BROKER,
        **pulled(image),
        "ports": [{"containerPort": PORT}],
        "volumeMounts": [
            # Mount each file separately. If a whole volume is mounted, its files appear as symbolic links,
            # which Mosquitto 2.1 refuses to read.
            {"name": "config", "mountPath": _MOSQUITTO_CONF, "subPath": "mosquitto.conf", "readOnly": True},
            *mounts("secrets", _broker_secrets(plan)),
            {"name": "data", "mountPath": "/mosquitto/data"},
            {"name": "log", "mountPath": "/mosquitto/log"},
        ],
        "readinessProbe": probe(["sh", "-c", f"{asked} >/dev/null 2>&1; test $? -eq 5"], 5),
        **limits("1", plan._limits.broker),
    }
    volumes = [
        {"name": "config", "configMap": {"name": BROKER}},
        {"name": "secrets", "secret": {"secretName": BROKER}},
        empty("data"),
        empty("log"),
    ]
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": BROKER},
        "spec": {
            "replicas": 1,
            "strategy": {"type": "Recreate"},
            "selector": {"matchLabels": labels(BROKER)},
            "template": pod(BROKER, [container], volumes, "Always"),
        },
    }
    return [_service(BROKER, {"ports": [{"port": PORT}]}), deployment]


def _recorder(plan: DeploymentPlan, image: str) -> list[Object]:
    files = f"{SECRETS}/scenario.json --access {SECRETS}/recorder.json".split()
    # Give the recorder a long stall timeout (--patience), because cluster nodes may have to pull images
    # before the agents can start.
    command = ["vicinal", "record", *files, "--runs", "/runs", "--ready", READY, "--patience", "900"]
    container = {
        "name": RECORDER,
        **pulled(image),
        "command": command,
        "env": [{"name": "MPLCONFIGDIR", "value": "/tmp"}, {"name": "COLUMNS", "value": "120"}],
        "volumeMounts": [
            *mounts("public", ["ca.pem", *plan.modules]),
            *mounts("secrets", ["scenario.json", "recorder.json"]),
            {"name": RUNS, "mountPath": "/runs"},
            {"name": "tmp", "mountPath": "/tmp"},
        ],
        "readinessProbe": probe(["test", "-f", READY], 2),
        **limits("1", plan._limits.recorder),
    }
    volumes = [
        {"name": "public", "secret": {"secretName": "public"}},
        {"name": "secrets", "secret": {"secretName": RECORDER}},
        {"name": RUNS, "persistentVolumeClaim": {"claimName": RUNS}},
        empty("tmp"),
    ]
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": RUNS},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }
    job = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": RECORDER},
        # The recorder exits with 1 if a check fails. Do not retry: the run is already recorded.
        "spec": {"backoffLimit": 0, "template": pod(RECORDER, [container], volumes, "Never")},
    }
    return [_service(RECORDER, {"clusterIP": "None"}), claim, job]


def _network(plan: DeploymentPlan) -> list[Object]:
    """Return policies that let agents and the recorder reach only the broker and DNS, with no ingress."""
    broker = {"podSelector": {"matchLabels": labels(nats.COMPONENT if plan.nats else BROKER)}}
    clients = {
        "matchLabels": OURS,
        "matchExpressions": [{"key": COMPONENT, "operator": "In", "values": ["agent", RECORDER]}],
    }
    names = [{"port": 53, "protocol": protocol} for protocol in ("UDP", "TCP")]
    rules = {
        "nobody": {"podSelector": {"matchLabels": OURS}, "policyTypes": ["Ingress", "Egress"]},
        "clients": {
            "podSelector": clients,
            "policyTypes": ["Egress"],
            "egress": [{"to": [broker], "ports": [{"port": PORT}]}, {"ports": names}],
        },
        BROKER: {
            "podSelector": broker["podSelector"],
            "policyTypes": ["Ingress"],
            "ingress": [{"from": [{"podSelector": clients}], "ports": [{"port": PORT}]}],
        },
    }
    if plan.nats:
        routes = [{"port": nats.ROUTES}]
        rules["routes"] = {
            **broker,
            "policyTypes": ["Ingress", "Egress"],
            "ingress": [{"from": [broker], "ports": routes}],
            "egress": [{"to": [broker], "ports": routes}, {"ports": names}],
        }
    return [
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": name},
            "spec": spec,
        }
        for name, spec in rules.items()
    ]


def _service(name: str, spec: Object) -> Object:
    spec = {"selector": labels(name), **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}
