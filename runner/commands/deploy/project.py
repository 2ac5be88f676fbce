"""Write the files of a Kubernetes deployment. Only the owner can read the secrets."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.runner.commands.compose.plan import (
    BROKER,
    NATS_USERS,
    DeploymentPlan,
    _secret_key,
    mosquitto_conf,
    plan_of,
)
from vicinal.runner.commands.compose.project import IMAGES, _images, _secret_files, checked, lay_secrets
from vicinal.runner.commands.compose.text import dump
from vicinal.runner.commands.deploy import kubernetes, nats
from vicinal.runner.commands.deploy.kubernetes import APPLY_LIMIT, RECORDER, SECRET_LIMIT
from vicinal.runner.errors import UserError
from vicinal.runner.record import directory

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from vicinal.topologies import LoadedScenario

_OURS = "Written by `vicinal deploy`"
FIRST = "kustomization.yaml"
# Every deployment gets an identical copy of this script.
_PLAY = Path(__file__).with_name("play.sh")
# Only some deployments have the following files. Regenerating a deployment must remove those that it no
# longer needs, because play.sh acts on their presence.
_OPTIONAL = ("namespace.yaml", "broker.yaml", "mosquitto.conf", nats.VALUES)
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
    images: str = IMAGES
    namespace: str | None = None
    days: int = 365
    broker_image: str | None = None
    nats: bool = False
    memory: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Deployment:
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


def write(loaded: LoadedScenario, wishes: DeployOptions, warn: Callable[[str], None]) -> Deployment:
    """Write a new deployment, or regenerate an existing one with new secrets.

    Raises:
        UserError: if the deployment cannot be written. Another tool's deployment is left untouched.
    """
    out = wishes.out
    checked(loaded, wishes.hosts, wishes.days, wishes.images, warn)
    if loaded.spec.faults is not None:
        raise UserError("[faults]: fault injection is not supported on Kubernetes; remove the section")
    if wishes.namespace is not None and not _NAMESPACE.fullmatch(wishes.namespace):
        expected = "up to 63 lowercase letters, digits and hyphens, with no hyphen at an end"
        raise UserError(f"--namespace {wishes.namespace}: expected {expected}")
    if wishes.nats and any(option.lower().startswith(BROKER) for option in wishes.memory):
        raise UserError("--memory broker=SIZE applies to Mosquitto; the servers of --nats have no limit")
    _look(out)
    plan = replace(
        plan_of(loaded, wishes.hosts, None, memory=wishes.memory), unordered=True, nats=wishes.nats
    )
    # Kubernetes names, unlike scenario names, allow at most 63 characters and no underscores.
    plan = replace(plan, name=plan.name.replace("_", "-")[:63].rstrip("-"))
    run = directory.new_run_id(str(loaded.spec.name))
    files = _secret_files(loaded, plan, run, wishes.days)
    secrets = _secrets(plan, files)
    if max(sum(len(files[file]) for file in held.values()) for held in secrets.values()) > APPLY_LIMIT:
        warn("Secrets of this size need `kubectl apply --server-side`, unless you use play.sh")
    images = _images(wishes.images)
    shares = sum(name.startswith("parts-") for name in secrets)
    holds = kubernetes.objects(plan, images, wishes.broker_image, shares)
    namespace = wishes.namespace or plan.name
    if wishes.namespace is None:
        holds = {"namespace.yaml": [kubernetes.namespace(namespace)], **holds}
    first = kubernetes.kustomization(plan, namespace, list(holds), secrets)
    holds["reader.yaml"] = [kubernetes.reader(images[1])]
    if plan.nats:
        holds[nats.VALUES] = [nats.values(wishes.broker_image)]
    comment = f"{_OURS} from the scenario {loaded.spec.name}. Edit the scenario, not this file."
    try:
        out.mkdir(parents=True, exist_ok=True)
        lay_secrets(out, files, (os.getuid(), os.getgid()))
        (out / ".gitignore").write_text("/runs/\n/secrets/\n", "utf-8")
        (out / "play.sh").write_bytes(_PLAY.read_bytes())
        (out / "play.sh").chmod(0o755)
        for name in _OPTIONAL:
            if (out / name).is_file() and _is_ours(out / name):
                (out / name).unlink()
        if not plan.nats:
            (out / "mosquitto.conf").write_text(f"# {_OURS}.\n{mosquitto_conf(plan)}", "utf-8")
        for name, objects in {FIRST: [first], **holds}.items():
            text = "---\n".join(dump(one, comment if not k else "") for k, one in enumerate(objects))
            (out / name).write_text(text, "utf-8")
    except OSError as error:
        raise UserError(f"{error.filename or out}: {error.strerror}") from None
    return Deployment(out, plan, run, namespace)


def _secrets(plan: DeploymentPlan, files: Mapping[str, bytes]) -> dict[str, dict[str, str]]:
    """Distribute the deployment's secret files among Kubernetes Secrets. For each Secret, return a mapping
    from its keys to file names.

    Each service gets its own Secret. The agents' configurations are spread over as many as necessary.

    Raises:
        UserError: if a Secret would exceed the size limit.
    """

    def own(names: list[str]) -> dict[str, str]:
        return {_secret_key(name): name for name in names}

    users = [NATS_USERS] if plan.nats else ["broker-acl", "broker-passwords"]
    secrets = {
        "public": own(["ca.pem", *plan.modules]),
        BROKER: own(["ca.pem", "broker.pem", "broker-key.pem", *users]),
        RECORDER: own(["scenario.json", "recorder.json"]),
    }
    share, size = -1, SECRET_LIMIT + 1
    for k, seat in enumerate(plan.seats):
        file = f"{seat.service}.json"
        if size + len(files[file]) > SECRET_LIMIT:
            share, size = share + 1, 0
            secrets[f"parts-{share}"] = {}
        size += len(files[file])
        secrets[f"parts-{share}"][f"{k}.json"] = file
    for name, held in secrets.items():
        if (size := sum(len(files[file]) for file in held.values())) > SECRET_LIMIT:
            expected = "more --hosts" if name.startswith("parts-") else "fewer agents"
            if name == "public":
                expected = "--images with images that contain the large files"
            raise UserError(
                f"{', '.join(held.values())} have {size:,} bytes, and the Secret {name} holds "
                f"{SECRET_LIMIT:,} at most; use {expected}"
            )
    return secrets


def _look(out: Path) -> None:
    """Raise ``UserError`` if writing to ``out`` would overwrite files that vicinal did not generate."""
    if out.exists() and not out.is_dir():
        raise UserError(f"{out}: is not a directory; choose another --out")
    first = out / FIRST
    if first.exists() and not _is_ours(first):
        raise UserError(f"{first}: was not written by vicinal deploy; choose another --out")
    if (out / "secrets").exists() and not first.exists():
        raise UserError(
            f"{out / 'secrets'}: exists but does not belong to a deployment; choose another --out"
        )


def _is_ours(file: Path) -> bool:
    return _OURS in file.read_text("utf-8", "replace").partition("\n")[0]
