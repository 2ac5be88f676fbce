"""Write the files of a Kubernetes deployment. Only the owner can read the secrets."""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._base.system.memory import format_size
from vicinal._base.system.portability import current_owner
from vicinal._deploy.compose.plan import (
    BROKER,
    NATS_USERS_FILE,
    DeploymentPlan,
    mosquitto_conf,
    plan_deployment,
    secret_name_for_file,
)
from vicinal._deploy.compose.project import (
    DEFAULT_IMAGE_PREFIX,
    agent_and_recorder_images,
    generate_all_secrets,
    validate_for_containers,
)
from vicinal._deploy.compose.yaml_writer import dump_yaml
from vicinal._deploy.kubernetes import manifests, nats_chart
from vicinal._deploy.kubernetes.manifests import MAX_APPLY_BYTES, MAX_SECRET_BYTES, READER_MIB, RECORDER
from vicinal._deploy.project_writer import ProjectFiles
from vicinal._deploy.secrets_folder import refuse_foreign_secrets, replace_secrets_directory
from vicinal._results.record.run_files import directory
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

_GENERATED_MARKER = "Written by `vicinal deploy`"
KUSTOMIZATION_FILE = "kustomization.yaml"
# Every deployment gets an identical copy of this script.
_PLAY_SCRIPT = Path(__file__).with_name("play.sh")
# Only some deployments have the following files. Regenerating a deployment must remove those that it no
# longer needs, because play.sh acts on their presence.
_OPTIONAL_FILES = ("namespace.yaml", "broker.yaml", "mosquitto.conf", nats_chart.VALUES_FILE)
_LARGE_ARRAYS_ADVICE = "vicinal compose, --workers, or --images with the data for your code to read"
_NAMESPACE = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


@dataclass(frozen=True, slots=True)
class DeployOptions:
    """Options for generating a Kubernetes deployment.

    Attributes:
        out: the output directory.
        hosts: the number of agent pods, or None for one per agent.
        images: the prefix of the image names ``<images>-agent:<version>`` and
            ``<images>-recorder:<version>``.
        namespace: an existing namespace, or None to create one.
        days: the validity period of the certificates.
        broker_image: an image to use instead of the pinned Mosquitto 2 or the chart's nats-server.
        nats: whether the broker is a three-server NATS cluster.
        memory: memory limits as for ``--memory``, such as ``["512M", "recorder=2G"]``.
    """

    out: Path
    hosts: int | None = None
    images: str = DEFAULT_IMAGE_PREFIX
    namespace: str | None = None
    days: int = 365
    broker_image: str | None = None
    nats: bool = False
    memory: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class KubernetesDeployment:
    """A generated Kubernetes deployment.

    Attributes:
        out: the output directory.
        plan: the deployment's processes and settings.
        run: the id of the run that the secrets are for.
        namespace: the namespace to deploy to.
    """

    out: Path
    plan: DeploymentPlan
    run: str
    namespace: str

    def describe_reserved_memory(self) -> str:
        """Return a sentence on the memory that the pods reserve on the cluster's nodes."""
        limits = self.plan._limits
        total = limits.agent * len(self.plan.seats) + limits.recorder
        shares = [
            f"{format_size(limits.agent * 2**20)} for each pod of agents",
            f"{format_size(limits.recorder * 2**20)} for the recorder",
        ]
        if not self.plan.nats:  # The chart's servers reserve nothing.
            total += limits.broker
            shares.append(f"{format_size(limits.broker * 2**20)} for the broker")
        return f"reserves {format_size(total * 2**20)} of memory: {', '.join(shares)}; --memory changes that"


def write_deployment(
    loaded: LoadedScenario, wishes: DeployOptions, warn: Callable[[str], None]
) -> KubernetesDeployment:
    """Write a new deployment, or regenerate an existing one with new secrets.

    Raises:
        UserError: if the deployment cannot be written. If it would replace a file of the user's, nothing is
            written.
    """
    out = wishes.out
    _validate_options(loaded, wishes, warn)
    plan = plan_deployment(loaded, wishes.hosts, None, memory=wishes.memory)
    # Kubernetes names, unlike scenario names, allow at most 63 characters and no underscores.
    name = plan.name.replace("_", "-")[:63].rstrip("-")
    plan = replace(plan, name=name, unordered=True, nats=wishes.nats, attaches_arrays=True)
    run = directory.new_run_id(str(loaded.spec.name))
    files = generate_all_secrets(loaded, plan, run, wishes.days)
    secrets = _group_files_into_secrets(plan, files)
    if (
        max(sum(len(files[file]) for file in file_names.values()) for file_names in secrets.values())
        > MAX_APPLY_BYTES
    ):
        warn("Secrets of this size need `kubectl apply --server-side`, unless you use play.sh")
    namespace = wishes.namespace or plan.name
    documents = _build_yaml_documents(plan, wishes, namespace, secrets, run)
    comment = f"{_GENERATED_MARKER} from the scenario {loaded.spec.name}. Edit the scenario, not this file."
    public_files = _collect_public_files(plan, documents, comment)
    try:
        public_files.refuse_foreign_files(out)
        refuse_foreign_secrets(out, "deploy")
        out.mkdir(parents=True, exist_ok=True)
        replace_secrets_directory(out, files, current_owner())
        public_files.write(out)
    except OSError as error:
        raise UserError(f"{error.filename or out}: {error.strerror}") from None
    return KubernetesDeployment(out, plan, run, namespace)


def _validate_options(loaded: LoadedScenario, options: DeployOptions, warn: Callable[[str], None]) -> None:
    validate_for_containers(loaded, options.hosts, options.days, options.images, warn)
    if loaded.spec.faults is not None:
        raise UserError("[faults]: fault injection is not supported on Kubernetes; remove the section")
    if (size := sum(file.nbytes for file in loaded.array_files.values())) > MAX_SECRET_BYTES:
        raise UserError(
            f"the inputs have {size:,} bytes of arrays, and a Kubernetes Secret holds "
            f"{MAX_SECRET_BYTES:,} at most; use {_LARGE_ARRAYS_ADVICE}"
        )
    if options.namespace is not None and not _NAMESPACE.fullmatch(options.namespace):
        expected = "up to 63 lowercase letters, digits and hyphens, with no hyphen at an end"
        raise UserError(f"--namespace {options.namespace}: expected {expected}")
    if options.nats and any(option.lower().startswith(BROKER) for option in options.memory):
        raise UserError("--memory broker=SIZE applies to Mosquitto; the servers of --nats have no limit")


def _build_yaml_documents(
    plan: DeploymentPlan, options: DeployOptions, namespace: str, secrets: dict[str, dict[str, str]], run: str
) -> dict[str, list[dict[str, Any]]]:
    """Return the documents of each YAML file of the deployment."""
    images = agent_and_recorder_images(options.images)
    config_secrets = sum(name.startswith("parts-") for name in secrets)
    applied = manifests.build_kubernetes_objects(plan, images, options.broker_image, config_secrets)
    if options.namespace is None:
        applied = {"namespace.yaml": [manifests.restricted_namespace(namespace)], **applied}
    documents = {
        KUSTOMIZATION_FILE: [manifests.build_kustomization(plan, namespace, list(applied), secrets, run)],
        **applied,
        # The reader takes the recorder's place, so a size that the namespace allows for one suits both.
        "reader.yaml": [manifests.run_copier_pod(images[1], max(READER_MIB, plan._limits.recorder))],
    }
    if plan.nats:
        documents[nats_chart.VALUES_FILE] = [
            nats_chart.helm_chart_values(options.broker_image, plan.workload)
        ]
    return documents


def _collect_public_files(
    plan: DeploymentPlan, documents: Mapping[str, list[dict[str, Any]]], comment: str
) -> ProjectFiles:
    """Return the files that hold no secrets."""
    texts = {
        name: "---\n".join(
            dump_yaml(document, comment if k == 0 else "") for k, document in enumerate(objects)
        )
        for name, objects in documents.items()
    }
    texts["play.sh"] = _PLAY_SCRIPT.read_text("utf-8")
    if not plan.nats:
        texts["mosquitto.conf"] = f"# {_GENERATED_MARKER}.\n{mosquitto_conf(plan)}"
    return ProjectFiles("deploy", texts, ignored=("/runs/", "/secrets/"), obsolete=_OPTIONAL_FILES)


def _group_files_into_secrets(plan: DeploymentPlan, files: Mapping[str, bytes]) -> dict[str, dict[str, str]]:
    """Distribute the deployment's secret files among Kubernetes Secrets. For each Secret, return a mapping
    from its keys to file names.

    Each service gets its own Secret. The agents' configurations are spread over as many as necessary.

    Raises:
        UserError: if a Secret would exceed the size limit.
    """

    def own(names: list[str]) -> dict[str, str]:
        return {secret_name_for_file(name): name for name in names}

    users = [NATS_USERS_FILE] if plan.nats else ["broker-acl", "broker-passwords"]
    secrets = {
        "public": own(["ca.pem", *plan.modules]),
        BROKER: own(["ca.pem", "broker.pem", "broker-key.pem", *users]),
        RECORDER: own(["scenario.json", "recorder.json", *plan.arrays]),
    }
    share, size = -1, MAX_SECRET_BYTES + 1
    for k, host in enumerate(plan.seats):
        file = f"{host.service}.json"
        if size + len(files[file]) > MAX_SECRET_BYTES:
            share, size = share + 1, 0
            secrets[f"parts-{share}"] = {}
        size += len(files[file])
        secrets[f"parts-{share}"][f"{k}.json"] = file
    for name, file_names in secrets.items():
        if (size := sum(len(files[file]) for file in file_names.values())) > MAX_SECRET_BYTES:
            expected = "more --hosts" if name.startswith("parts-") else "fewer agents"
            if plan.arrays and name != BROKER:
                expected += f", or {_LARGE_ARRAYS_ADVICE}"
            if name == "public":
                expected = "--images with images that contain the large files"
            raise UserError(
                f"{', '.join(file_names.values())} have {size:,} bytes, and the Secret {name} holds "
                f"{MAX_SECRET_BYTES:,} at most; use {expected}"
            )
    return secrets
