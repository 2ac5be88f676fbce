"""A NATS cluster in the place of Mosquitto: values for its official Helm chart (github.com/nats-io/k8s)."""

from __future__ import annotations

from vicinal.broker.access import PAYLOAD_LIMIT
from vicinal.broker.cluster import ASK_AGAIN, PATIENCE
from vicinal.runner.commands.compose.plan import BROKER, NATS_USERS, PORT, SERVERS
from vicinal.runner.commands.deploy.pods import BOUND, UNPRIVILEGED, Object, empty

VALUES = "nats-values.yaml"
# The chart's own label for its pods, and the port at which they reach each other.
COMPONENT, ROUTES = "nats", 6222


def values(image: str | None) -> Object:
    """Three servers with MQTT over TLS, which know each other by their certificate.

    Args:
        image: of nats-server, in place of the chart's.
    """
    tls = {
        "enabled": True,
        "secretName": BROKER,
        "cert": "broker.pem",
        "key": "broker-key.pem",
        "merge": {"timeout": PATIENCE},
    }
    # What is retained is worth nothing after the run: no volume outlives a pod.
    store = {"name": "store", "mountPath": "/data"}
    return {
        "nameOverride": "vicinal",
        "fullnameOverride": BROKER,
        "tlsCA": {"enabled": True, "secretName": BROKER, "key": "ca.pem"},
        "config": {
            "cluster": {"enabled": True, "replicas": len(SERVERS), "port": ROUTES, "tls": tls},
            "jetstream": {"enabled": True, "fileStore": {"maxSize": "1Gi", "pvc": {"enabled": False}}},
            "mqtt": {
                "enabled": True,
                "port": PORT,
                "tls": tls,
                "merge": {"stream_replicas": len(SERVERS), "js_api_timeout": f"{ASK_AGAIN}s"},
            },
            # The chart's configuration is a ConfigMap; passwords stay in the Secret that it mounts for TLS.
            "merge": {"max_payload": PAYLOAD_LIMIT, "$include": f"../nats-certs/mqtt/{NATS_USERS}"},
        },
        "container": {
            "image": {"pullPolicy": "IfNotPresent", **({"fullImageName": image} if image else {})},
            "merge": {"securityContext": BOUND},
            "patch": [{"op": "add", "path": "/volumeMounts/-", "value": store}],
        },
        "podTemplate": {
            "topologySpreadConstraints": {
                "kubernetes.io/hostname": {"maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}
            },
            "merge": {"spec": UNPRIVILEGED},
            "patch": [{"op": "add", "path": "/spec/volumes/-", "value": empty("store")}],
        },
        "service": {"ports": {"nats": {"enabled": False}}},
        "reloader": {"enabled": False},
        "natsBox": {"enabled": False},
    }
