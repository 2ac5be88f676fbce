"""What all pods of a deployment have in common, in the words of Kubernetes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.runner.commands.compose.plan import SECRETS

if TYPE_CHECKING:
    from collections.abc import Sequence

Object = dict[str, Any]

# Of the user in the images; volumes are handed to its group.
USER = 10001
# In every selector: a namespace that exists may hold pods of others, and a broker among them.
OURS = {"app.kubernetes.io/name": "vicinal"}
COMPONENT = "app.kubernetes.io/component"
# Of a container, and of a pod.
BOUND = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}
UNPRIVILEGED = {
    "automountServiceAccountToken": False,
    "enableServiceLinks": False,
    "securityContext": {
        "runAsNonRoot": True,
        "runAsUser": USER,
        "runAsGroup": USER,
        "fsGroup": USER,
        "seccompProfile": {"type": "RuntimeDefault"},
    },
}


def labels(component: str) -> dict[str, str]:
    """What pods of one kind are found by."""
    return {**OURS, COMPONENT: component}


def pod(
    component: str,
    containers: list[Object],
    volumes: list[Object],
    restart: str,
    first: Sequence[Object] = (),
) -> Object:
    """What holds for every pod: no rights, nothing to write to but its volumes, no word with the cluster."""
    spec = {
        "restartPolicy": restart,
        **UNPRIVILEGED,
        **({"initContainers": [{**one, "securityContext": BOUND} for one in first]} if first else {}),
        "containers": [{**one, "securityContext": BOUND} for one in containers],
        "volumes": volumes,
    }
    return {"metadata": {"labels": labels(component)}, "spec": spec}


def pulled(image: str) -> Object:
    """An image; one without a registry has been put on the nodes: `kind load`, `minikube image load`."""
    return {"image": image, "imagePullPolicy": "IfNotPresent"}


def mounts(volume: str, files: Sequence[str]) -> list[Object]:
    """Files of a volume in the folder of secrets, each by itself: several volumes share that folder."""
    return [
        {"name": volume, "mountPath": f"{SECRETS}/{name}", "subPath": name, "readOnly": True}
        for name in files
    ]


def empty(name: str) -> Object:
    """A volume that ends with its pod."""
    return {"name": name, "emptyDir": {}}


def probe(command: Sequence[str], seconds: int) -> Object:
    """A health check, so many seconds apart."""
    return {
        "exec": {"command": list(command)},
        "periodSeconds": seconds,
        "timeoutSeconds": 5,
        "failureThreshold": 6,
    }


def limits(cpu: str, mebibytes: int) -> Object:
    """The most that a container may take; the memory is kept free for it."""
    return {
        "resources": {
            "requests": {"cpu": "50m", "memory": f"{mebibytes}Mi"},
            "limits": {"cpu": cpu, "memory": f"{mebibytes}Mi"},
        }
    }
