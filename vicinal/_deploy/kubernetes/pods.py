"""Building blocks shared by all Kubernetes pods of a deployment."""

from collections.abc import Sequence
from typing import Any

from vicinal._deploy.compose.plan import SECRETS_PATH, secret_name_for_file

type KubernetesObject = dict[str, Any]

# The id of the user that the container images run as. Volumes belong to the group with the same id.
CONTAINER_UID = 10001
# Every Kubernetes selector requires this label, so that it does not match unrelated pods or brokers in an
# existing namespace.
APP_LABELS = {"app.kubernetes.io/name": "vicinal"}
COMPONENT_LABEL = "app.kubernetes.io/component"
# Security settings for each container and each pod.
CONTAINER_SECURITY = {
    "allowPrivilegeEscalation": False,
    "readOnlyRootFilesystem": True,
    "capabilities": {"drop": ["ALL"]},
}
POD_SECURITY = {
    "automountServiceAccountToken": False,
    "enableServiceLinks": False,
    "securityContext": {
        "runAsNonRoot": True,
        "runAsUser": CONTAINER_UID,
        "runAsGroup": CONTAINER_UID,
        "fsGroup": CONTAINER_UID,
        "seccompProfile": {"type": "RuntimeDefault"},
    },
}


def component_labels(component: str) -> dict[str, str]:
    """Return the labels that select the pods of one part of the deployment, such as the broker."""
    return {**APP_LABELS, COMPONENT_LABEL: component}


def unprivileged_pod_template(
    component: str,
    containers: list[KubernetesObject],
    volumes: list[KubernetesObject],
    restart: str,
    first: Sequence[KubernetesObject] = (),
) -> KubernetesObject:
    """Return a pod template without privileges or API access, in which only the volumes are writable."""
    spec = {
        "restartPolicy": restart,
        **POD_SECURITY,
        **(
            {"initContainers": [{**container, "securityContext": CONTAINER_SECURITY} for container in first]}
            if first
            else {}
        ),
        "containers": [{**container, "securityContext": CONTAINER_SECURITY} for container in containers],
        "volumes": volumes,
    }
    return {"metadata": {"labels": component_labels(component)}, "spec": spec}


def image_settings(image: str) -> KubernetesObject:
    """Return a container's image settings. The image is pulled only if the node lacks it, so images
    preloaded by `kind load` or `minikube image load` also work.
    """
    return {"image": image, "imagePullPolicy": "IfNotPresent"}


def secret_file_mounts(volume: str, files: Sequence[str]) -> list[KubernetesObject]:
    """Return read-only mounts that put a volume's ``files`` into the container's secrets directory. Each file
    is mounted separately, so that the directory can hold files from several volumes.
    """
    return [
        {
            "name": volume,
            "mountPath": f"{SECRETS_PATH}/{name}",
            "subPath": secret_name_for_file(name),
            "readOnly": True,
        }
        for name in files
    ]


def ephemeral_volume(name: str) -> KubernetesObject:
    """Return a volume that is deleted with its pod."""
    return {"name": name, "emptyDir": {}}


def command_health_check(command: Sequence[str], seconds: int) -> KubernetesObject:
    """Return a health check that runs ``command`` at intervals of ``seconds``."""
    return {
        "exec": {"command": list(command)},
        "periodSeconds": seconds,
        "timeoutSeconds": 5,
        "failureThreshold": 6,
    }


def resource_limits(cpu: str, mebibytes: int) -> KubernetesObject:
    """Return a container's resource limits. The full memory limit is also reserved."""
    return {
        "resources": {
            "requests": {"cpu": "50m", "memory": f"{mebibytes}Mi"},
            "limits": {"cpu": cpu, "memory": f"{mebibytes}Mi"},
        }
    }
