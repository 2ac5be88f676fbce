"""A plan in the words of Kubernetes: a Job of agents, a broker, a recorder, and who may talk to whom."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.runner.commands.compose.plan import BROKER, PORT, SECRETS, STORE
from vicinal.runner.commands.compose.services import ALIVE, MOSQUITTO, READY, memory_of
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
# A Secret holds 1 MiB at most (its values), and a request to the cluster's store 1.5 MiB, in base64.
SECRET_LIMIT = 900_000
# Plain `kubectl apply` copies an object into its annotations, which hold 256 KiB.
APPLY_LIMIT = 180_000
# What a Job tells a pod: its index, and how many pods had it before.
_TOLD = {"SEAT": "job-completion-index", "LOST": "job-index-failure-count"}
_LIVES = f"{STORE}/lives"
# Agents of a pod that replaces another must know it, or they would begin in round 0 and wait for ever. A Job
# counts lost pods only where it starts no container again; so this starts a killed process again.
_AGAIN = f"""echo "$LOST" > {_LIVES}
trap 'kill $!; wait $!; exit 143' TERM
for _ in `seq {MOST_RESTARTS}`; do
    "$@" --lives {_LIVES} &
    wait $!
    code=$?
    [ $code -gt 128 ] || break
done
exit $code"""
# The recorder is found by its name once it hears everything: the record is to have the first round, too.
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
    """File -> what it holds.

    Args:
        plan: who there is.
        images: of the agents and of the recorder.
        broker_image: a Mosquitto 2 in place of the pinned one.
        shares: how many Secrets hold the agents' parts.
    """
    return {
        **({} if plan.nats else {"broker.yaml": _broker(broker_image or MOSQUITTO)}),
        "recorder.yaml": _recorder(plan, images[1]),
        "agents.yaml": [_agents(plan, images[0], shares)],
        "network.yaml": _network(plan),
    }


def kustomization(
    plan: DeploymentPlan, namespace: str, resources: Sequence[str], secrets: Mapping[str, Mapping[str, str]]
) -> Object:
    """What ``kubectl apply -k`` begins with.

    Args:
        plan: who there is.
        namespace: where everything goes.
        resources: files with objects.
        secrets: Secret -> key in it -> file.
    """
    return {
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "namespace": namespace,
        "resources": list(resources),
        "labels": [{"pairs": {**OURS, "app.kubernetes.io/instance": plan.name}}],
        "configMapGenerator": [] if plan.nats else [{"name": BROKER, "files": ["mosquitto.conf"]}],
        # Helm's objects find a Secret by its plain name.
        "generatorOptions": {"disableNameSuffixHash": plan.nats},
        "secretGenerator": [
            {"name": name, "files": [f"{key}=secrets/{file}" for key, file in files.items()]}
            for name, files in secrets.items()
        ],
    }


def namespace(name: str) -> Object:
    """A namespace whose pods may do nothing special, which these do not."""
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}


def reader(image: str) -> Object:
    """A pod to copy the record from, once the recorder's has ended."""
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
    """One pod a process: the same for all but for the index, by which each sees its own part alone."""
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
        **limits("1" if most > 1 else "500m", memory_of(most)),
    }
    waiting = {"name": "wait", **pulled(image), "command": ["python", "-c", _WAIT], **limits("100m", 64)}
    volumes = [
        {
            "name": "parts",
            "projected": {"sources": [{"secret": {"name": f"parts-{k}"}} for k in range(shares)]},
        },
        {"name": "public", "secret": {"secretName": "public"}},
        # Kept while a process is started again. It goes with its pod: the agent then has no memory.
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


def _broker(image: str) -> list[Object]:
    # A stranger who is refused for want of a name has found a broker that runs and a certificate that holds.
    asked = f"mosquitto_sub -h localhost -p {PORT} --cafile {SECRETS}/ca.pem -t health -W 3"
    container = {
        "name": BROKER,
        **pulled(image),
        "ports": [{"containerPort": PORT}],
        "volumeMounts": [
            {"name": "config", "mountPath": "/mosquitto/config", "readOnly": True},
            {"name": "secrets", "mountPath": SECRETS, "readOnly": True},
            {"name": "data", "mountPath": "/mosquitto/data"},
            {"name": "log", "mountPath": "/mosquitto/log"},
        ],
        "readinessProbe": probe(["sh", "-c", f"{asked} >/dev/null 2>&1; test $? -eq 5"], 5),
        **limits("1", 256),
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
    # Images may have to be fetched first.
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
        **limits("1", 1024),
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
        # A run that has broken its promise is recorded, and not to be recorded again.
        "spec": {"backoffLimit": 0, "template": pod(RECORDER, [container], volumes, "Never")},
    }
    return [_service(RECORDER, {"clusterIP": "None"}), claim, job]


def _network(plan: DeploymentPlan) -> list[Object]:
    """Agents and recorder reach the broker and names, and nothing else; nobody reaches them."""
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
