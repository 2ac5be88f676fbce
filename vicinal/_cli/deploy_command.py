"""The command line of ``vicinal deploy``."""

from __future__ import annotations

import shlex
import sys
from typing import TYPE_CHECKING

from vicinal._cli.compose_command import add_deployment_arguments, print_warning

if TYPE_CHECKING:
    import argparse

    from vicinal.topologies import LoadedScenario

DESCRIPTION = """\
Generate Kubernetes manifests for a scenario, as a directory for `kubectl apply
-k`: an Indexed Job of agents (or hosts), Mosquitto with TLS and permissions
derived from the graph, a recorder that evaluates the run and stores it on a
volume, and network policies that let agents reach only the broker. Running the
command again for the same directory generates new passwords, keys and a new
run id."""
EXAMPLES = """examples:
  vicinal deploy kubernetes erdos-renyi-31 --out er-31 --hosts 4 --images registry.example.org/team/vicinal
  vicinal deploy kubernetes erdos-renyi-31 --out er-31 --nats --namespace lab
  sh er-31/play.sh    # start, print the result, fetch the run directory, shut down

Build both images, and push them to the cluster's registry. In a clone, use `make images`. Without one:
  vicinal compose erdos-renyi-31 --out images --with-dockerfile
  docker build --target agent --tag NAME-agent:VERSION images/build-context
  docker build --target recorder --tag NAME-recorder:VERSION images/build-context
NAME is that of --images, and `vicinal --version` prints VERSION.
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options of ``vicinal deploy``, except the common scenario arguments."""
    parser.add_argument(
        "engine", choices=("kubernetes",), metavar="ENGINE", help="the target platform: kubernetes"
    )
    add_deployment_arguments(parser, "pods")
    parser.add_argument("--namespace", metavar="NS", help="use this existing namespace (default: create one)")
    parser.add_argument(
        "--nats",
        action="store_true",
        help="use a three-server NATS cluster (Helm chart) as the broker; --broker-image then names a "
        "nats-server image",
    )


def write_kubernetes_manifests(loaded: LoadedScenario, arguments: argparse.Namespace) -> int:
    """Write the Kubernetes manifests and print how to start the deployment."""
    from vicinal.runner._deploy.kubernetes.project import DeployOptions, write_deployment

    deployment = write_deployment(
        loaded,
        DeployOptions(
            arguments.out,
            arguments.hosts,
            arguments.images,
            arguments.namespace,
            arguments.days,
            arguments.broker_image,
            arguments.nats,
            getattr(arguments, "memory", ()),
        ),
        print_warning,
    )
    sys.stdout.write(
        f"{deployment.out}: {len(loaded.agents)} agents in {len(deployment.plan.seats)} pods, "
        f"a broker and a recorder; run {deployment.run}\n"
        f"{deployment.describe_reserved_memory()}\n"
        f"    sh {shlex.quote(str(deployment.out / 'play.sh'))}\n"
    )
    return 0
