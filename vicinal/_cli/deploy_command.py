"""The command line of ``vicinal deploy``."""

import functools
import shlex
import sys
from collections import Counter
from typing import TYPE_CHECKING

from vicinal._base.spelling import format_count
from vicinal._caller.request.load_scenario import load_user_scenario, parse_seed_range
from vicinal._cli.compose_command import add_deployment_arguments, print_warning, warn_of_unused_url
from vicinal.errors import UserError

if TYPE_CHECKING:
    import argparse

    from vicinal._deploy.machines.project import MachinesDeployment
    from vicinal.topologies import LoadedScenario

DESCRIPTION = """\
Generate what a scenario needs to run on several machines. Running the command
again for the same directory generates new passwords, keys and a new run id.

machines: a folder for each agent (or host), for the recorder and for Mosquitto,
with TLS and permissions derived from the graph. Copy each folder to a machine
that has vicinal, and run it there with `vicinal start`. With --seeds, that one
command plays a run for each seed.

kubernetes: a directory for `kubectl apply -k`, with an Indexed Job of agents (or
hosts), the same Mosquitto, a recorder that stores the run on a volume, and
network policies that let agents reach only the broker."""
EXAMPLES = """examples:
  vicinal deploy machines transformer-8 --out street --at 192.168.1.20       # Mosquitto will run there
  vicinal deploy machines transformer-8 --out street --at lab.local --hosts 2
  vicinal deploy machines transformer-8 --out street --at lab.local --seeds 0-19 --keep-secrets
  vicinal deploy machines transformer-8 --out street --at mqtt://lab.local   # a broker that is running
  vicinal deploy kubernetes erdos-renyi-31 --out er-31 --hosts 4 --images registry.example.org/team/vicinal
  vicinal deploy kubernetes erdos-renyi-31 --out er-31 --nats --namespace lab
  sh er-31/play.sh    # start, print the result, fetch the run directory, shut down

For Kubernetes, build both images, and push them to the cluster's registry. In a clone, use `make images`.
Without one:
  vicinal compose erdos-renyi-31 --out images --with-dockerfile
  docker build --target agent --tag NAME-agent:VERSION images/build-context
  docker build --target recorder --tag NAME-recorder:VERSION images/build-context
NAME is that of --images, and `vicinal --version` prints VERSION.
"""
_MAX_LISTED_FOLDERS = 16
# Each seed is loaded, and adds a file to every folder.
MAX_SEEDS = 1000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options of ``vicinal deploy``, except the common scenario arguments."""
    parser.add_argument(
        "engine", choices=("machines", "kubernetes"), metavar="ENGINE", help="machines or kubernetes"
    )
    parser.add_argument(
        "--at",
        metavar="ADDRESS",
        help="for machines: HOST[:PORT] at which to run Mosquitto, or the URL of a broker that is running "
        "(default: the scenario's broker.url)",
    )
    parser.add_argument(
        "--seeds",
        metavar="A-B",
        help=f"for machines: play a run with each of these seeds in turn, at most {MAX_SEEDS:,}",
    )
    parser.add_argument(
        "--keep-secrets",
        action="store_true",
        help="for machines: keep the passwords and certificates of the folders in --out, so that the broker "
        "can stay up; the graph, --at and --hosts must be the same",
    )
    add_deployment_arguments(parser, "pods", hosts="machines or pods")
    parser.add_argument("--namespace", metavar="NS", help="use this existing namespace (default: create one)")
    parser.add_argument(
        "--nats",
        action="store_true",
        help="use a three-server NATS cluster (Helm chart) as the broker; --broker-image then names a "
        "nats-server image",
    )


def write_kubernetes_manifests(loaded: LoadedScenario, arguments: argparse.Namespace) -> int:
    """Write the Kubernetes manifests and print how to start the deployment."""
    from vicinal._deploy.kubernetes.project import DeployOptions, write_deployment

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
            arguments.memory,
        ),
        print_warning,
    )
    warn_of_unused_url(loaded, "the cluster gets its own broker; `vicinal deploy machines` can use yours")
    sys.stdout.write(
        f"{deployment.out}: {format_count(len(loaded.agents), 'agent')} in "
        f"{format_count(len(deployment.plan.seats), 'pod')}, a broker and a recorder; run "
        f"{deployment.run}\n{deployment.describe_reserved_memory()}\n    sh "
        f"{shlex.quote(str(deployment.out / 'play.sh'))}\n"
    )
    return 0


def refuse_options_of_other_engine(arguments: argparse.Namespace) -> None:
    """Raise ``UserError`` for an option that would have no effect."""
    if arguments.engine == "kubernetes":
        if arguments.at is not None:
            raise UserError("--at is an option of `vicinal deploy machines`; a cluster gets its own broker")
        for option in ("seeds", "keep_secrets"):
            if getattr(arguments, option, None):
                raise UserError(f"--{option.replace('_', '-')} is an option of `vicinal deploy machines`")
        return
    is_given = {
        "--images": arguments.images != "vicinal",
        "--broker-image": arguments.broker_image is not None,
        "--memory": bool(arguments.memory),
        "--namespace": arguments.namespace is not None,
        "--nats": arguments.nats,
    }
    for option, given in is_given.items():
        if given:
            raise UserError(f"{option} is an option of `vicinal deploy kubernetes`; omit it")


def write_machine_folders(loaded: LoadedScenario, arguments: argparse.Namespace) -> int:
    """Write a folder for each machine, and print how to start them."""
    from vicinal._deploy.machines.project import MachinesOptions, write_folders

    keep_secrets = arguments.keep_secrets
    options = MachinesOptions(arguments.out, arguments.at, arguments.hosts, arguments.days, keep_secrets)
    series = _load_series(arguments)
    warn_once = functools.cache(print_warning)
    deployment = write_folders(series[0] if series else loaded, options, warn_once, series)
    if deployment.has_broker_folder:
        warn_of_unused_url(loaded, "--at names a machine for a new broker; omit it to use yours")
    lines = [*_describe_folders(loaded, deployment), "", *_list_steps(loaded, deployment)]
    if series:
        lines.insert(1, f"Each folder plays the seeds {arguments.seeds} in turn.")
    sys.stdout.write("\n".join(lines) + "\n")
    return 0


def _load_series(arguments: argparse.Namespace) -> list[LoadedScenario]:
    """Return the scenario with each seed of ``--seeds``, or nothing without that option."""
    if arguments.seeds is None:
        return []
    if arguments.seed is not None:
        raise UserError("--seed and --seeds exclude each other; omit one")
    seeds = parse_seed_range(arguments.seeds)
    if len(seeds) > MAX_SEEDS:
        raise UserError(f"--seeds {arguments.seeds}: expected at most {MAX_SEEDS:,} seeds")
    return [load_user_scenario(arguments.scenario, arguments.overrides, seed) for seed in seeds]


def _describe_folders(loaded: LoadedScenario, deployment: MachinesDeployment) -> list[str]:
    placement = (
        f"{format_count(len(loaded.agents), 'agent')} in {format_count(len(deployment.plan.seats), 'folder')}"
    )
    if not deployment.has_broker_folder:
        lines = [
            f"{deployment.out}: {placement}, and a recorder",
            f"The graph is not enforced: all use the broker at {deployment.broker} as it is, with one login.",
        ]
    else:
        among = "the agents" if loaded.spec.broker.connections == "agent" else "the hosts"
        lines = [
            f"{deployment.out}: {placement}, a recorder and a broker",
            f"The broker at {deployment.broker} will enforce the graph between {among}.",
        ]
    if imports := sorted(loaded._bundle.third_party_imports.keys() - {"numpy"}):
        lines.append(f"Your code imports {', '.join(imports)}, which the machines need as well as vicinal.")
    return lines


def _list_steps(loaded: LoadedScenario, deployment: MachinesDeployment) -> list[str]:
    from vicinal.interface.errors import format_name_list

    steps = [("recorder", "on any machine; wait until it asks for the agents")]
    if deployment.has_broker_folder and not deployment.has_kept_secrets:
        steps.insert(0, ("broker", f"on {deployment.broker.host}, which needs Mosquitto 2"))
    hosts = deployment.plan.seats
    labels = loaded.labels
    spellings = Counter(host.service.lower() for host in hosts)
    unlisted = 0
    for k, host in enumerate(hosts):
        names = [labels.get(agent, agent) for agent in host.agents]
        remark = "" if host.service == f"agent-{names[0]}" else format_name_list(names)
        if spellings[host.service.lower()] > 1:
            remark = f"{names[0]}; another folder differs only in case, which macOS and Windows ignore"
        # A folder holds a private input, so always say whose it is if its name does not.
        if k < _MAX_LISTED_FOLDERS or (remark and len(names) == 1):
            steps.append((host.service, remark))
        else:
            unlisted += 1
    width = max(len(folder) for folder, _ in steps)
    lines = ["Copy each folder to its machine, and start it there. The agents come last, in any order:"]
    for folder, remark in steps:
        lines.append(
            f"    vicinal start {folder:<{width}}  # {remark}" if remark else f"    vicinal start {folder}"
        )
    if unlisted:
        lines.append(f"    and likewise for the other {format_count(unlisted, 'folder')}")
    if deployment.has_kept_secrets:
        lines.append("The broker's folder is unchanged, so leave the broker running.")
    return [*lines, "For another run, add the same --run NAME to each command. The broker can stay up."]
