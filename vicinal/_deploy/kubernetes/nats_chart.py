"""Values for the official NATS Helm chart (github.com/nats-io/k8s), an alternative to Mosquitto."""

from typing import TYPE_CHECKING

from vicinal._deploy.compose.plan import BROKER, CLUSTER_SERVERS, NATS_USERS_FILE, PORT
from vicinal._deploy.kubernetes.pods import (
    CONTAINER_SECURITY,
    POD_SECURITY,
    KubernetesObject,
    ephemeral_volume,
)
from vicinal.broker.access import nats_limits
from vicinal.broker.cluster import HANDSHAKE_TIMEOUT, REQUEST_RETRY_SECONDS

if TYPE_CHECKING:
    from vicinal.broker.workload import Workload

VALUES_FILE = "nats-values.yaml"
COMPONENT = "nats"  # the component label that the Helm chart gives the NATS pods
ROUTE_PORT = 6222  # the port on which the servers connect to each other


def helm_chart_values(image: str | None, workload: Workload) -> KubernetesObject:
    """Return the Helm chart values for a cluster of three NATS servers. Clients connect with MQTT over TLS,
    and the servers authenticate each other with certificates.

    Args:
        image: a nats-server image to use instead of the chart's default.
        workload: what the servers' limits must allow for.
    """
    tls = {
        "enabled": True,
        "secretName": BROKER,
        "cert": "broker.pem",
        "key": "broker-key.pem",
        "merge": {"timeout": HANDSHAKE_TIMEOUT},
    }
    # Retained MQTT messages are not needed after the run, so NATS stores them on a temporary volume.
    store = {"name": "store", "mountPath": "/data"}
    return {
        "nameOverride": "vicinal",
        "fullnameOverride": BROKER,
        "tlsCA": {"enabled": True, "secretName": BROKER, "key": "ca.pem"},
        "config": {
            "cluster": {"enabled": True, "replicas": len(CLUSTER_SERVERS), "port": ROUTE_PORT, "tls": tls},
            "jetstream": {"enabled": True, "fileStore": {"maxSize": "1Gi", "pvc": {"enabled": False}}},
            "mqtt": {
                "enabled": True,
                "port": PORT,
                "tls": tls,
                "merge": {
                    "stream_replicas": len(CLUSTER_SERVERS),
                    "js_api_timeout": f"{REQUEST_RETRY_SECONDS}s",
                },
            },
            # Keep passwords out of this configuration, because the Helm chart stores it in a ConfigMap. NATS
            # reads its users from a separate file, in the Secret that also holds the TLS certificates.
            "merge": {**nats_limits(workload), "$include": f"../nats-certs/mqtt/{NATS_USERS_FILE}"},
        },
        "container": {
            "image": {"pullPolicy": "IfNotPresent", **({"fullImageName": image} if image else {})},
            "merge": {"securityContext": CONTAINER_SECURITY},
            "patch": [{"op": "add", "path": "/volumeMounts/-", "value": store}],
        },
        "podTemplate": {
            "topologySpreadConstraints": {
                "kubernetes.io/hostname": {"maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}
            },
            "merge": {"spec": POD_SECURITY},
            "patch": [{"op": "add", "path": "/spec/volumes/-", "value": ephemeral_volume("store")}],
        },
        "service": {"ports": {"nats": {"enabled": False}}},
        "reloader": {"enabled": False},
        "natsBox": {"enabled": False},
    }
