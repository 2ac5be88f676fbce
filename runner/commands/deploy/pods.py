"""Building blocks shared by all Kubernetes pods of a deployment."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.runner.commands.compose.plan import SECRETS, _secret_key

if TYPE_CHECKING:
    from collections.abc import Sequence

Object = dict[str, Any]

# The id of the user that the container images run as. Volumes belong to the group with the same id.
USER = 10001
# Every Kubernetes selector requires this label, so that it does not match unrelated pods or brokers in an
# existing namespace.
OURS = {"app.kubernetes.io/name": "vicinal"}
COMPONENT = "app.kubernetes.io/component"
# Security settings for each container (BOUND) and each pod (UNPRIVILEGED).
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
    """Return the labels that select the pods of one part of the deployment, such as the broker."""
    return {**OURS, COMPONENT: component}


def pod(
    component: str,
    containers: list[Object],
    volumes: list[Object],
    restart: str,
    first: Sequence[Object] = (),
) -> Object:
    """Return a pod template without privileges or API access, in which only the volumes are writable."""
    spec = {
        "restartPolicy": restart,
        **UNPRIVILEGED,
        **({"initContainers": [{**one, "securityContext": BOUND} for one in first]} if first else {}),
        "containers": [{**one, "securityContext": BOUND} for one in containers],
        "volumes": volumes,
    }
    return {"metadata": {"labels": labels(component)}, "spec": spec}


def pulled(image: str) -> Object:
    """Return a container's image settings. The image is pulled only if the node lacks it, so images
    preloaded by `kind load` or `minikube image load` also work.
    """
    return {"image": image, "imagePullPolicy": "IfNotPresent"}


def mounts(volume: str, files: Sequence[str]) -> list[Object]:
    """Return read-only mounts that put a volume's ``files`` into the container's secrets directory. Each file
    is mounted separately, so that the directory can hold files from several volumes.
    """
    return [
        {"name": volume, "mountPath": f"{SECRETS}/{name}", "subPath": _secret_key(name), "readOnly": True}
        for name in files
    ]


def empty(name: str) -> Object:
    """Return a volume that is deleted with its pod."""
    return {"name": name, "emptyDir": {}}


def probe(command: Sequence[str], seconds: int) -> Object:
    """Return a health check that runs ``command`` at intervals of ``seconds``."""
    return {
        "exec": {"command": list(command)},
        "periodSeconds": seconds,
        "timeoutSeconds": 5,
        "failureThreshold": 6,
    }


def limits(cpu: str, mebibytes: int) -> Object:
    """Return a container's resource limits. The full memory limit is also reserved."""
    return {
        "resources": {
            "requests": {"cpu": "50m", "memory": f"{mebibytes}Mi"},
            "limits": {"cpu": cpu, "memory": f"{mebibytes}Mi"},
        }
    }
