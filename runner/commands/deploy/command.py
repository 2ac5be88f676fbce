"""The command line of ``vicinal deploy``."""

from __future__ import annotations

import shlex
import sys
from typing import TYPE_CHECKING

from vicinal.runner.commands.compose.command import add_common, warn

if TYPE_CHECKING:
    import argparse

    from vicinal.topologies import LoadedScenario

DESCRIPTION = """Write a scenario for a Kubernetes cluster, as a folder that `kubectl apply -k` takes: an
Indexed Job of agents (or hosts), Mosquitto with TLS and permissions from the graph, a recorder that judges
the run and keeps it on a volume, and network policies that let agents reach the broker alone. Called again
for the same folder it makes new secrets: passwords, keys and a run id."""
EXAMPLES = """examples:
  vicinal deploy kubernetes erdos-renyi-31 --out er-31 --hosts 4 --images registry.example.org/team/vicinal
  vicinal deploy kubernetes erdos-renyi-31 --out er-31 --nats --namespace lab
  sh er-31/play.sh    # start it, see the result, fetch the record, take it down

The images are built once, in a checkout (make images), and pushed to a registry that the cluster reads.
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """The options, besides those of every command that reads a scenario."""
    parser.add_argument("engine", choices=("kubernetes",), metavar="ENGINE", help="kubernetes")
    add_common(parser, "pods")
    parser.add_argument(
        "--namespace", metavar="NS", help="a namespace that exists (default: one of its own is made)"
    )
    parser.add_argument(
        "--nats",
        action="store_true",
        help="a NATS cluster of three as the broker, by its Helm chart; --broker-image is then a nats-server",
    )


def deploy(loaded: LoadedScenario, arguments: argparse.Namespace) -> int:
    """Write the deployment and say how to go on."""
    from vicinal.runner.commands.deploy.project import DeployOptions, write

    made = write(
        loaded,
        DeployOptions(
            arguments.out,
            arguments.hosts,
            arguments.images,
            arguments.namespace,
            arguments.days,
            arguments.broker_image,
            arguments.nats,
        ),
        warn,
    )
    sys.stdout.write(
        f"{made.out}: {len(loaded.agents)} agents in {len(made.plan.seats)} pods, a broker and a recorder; "
        f"run {made.run}\n"
        f"    sh {shlex.quote(str(made.out / 'play.sh'))}\n"
    )
    return 0
