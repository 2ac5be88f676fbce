"""The files of a deployment: what is secret only for its owner, the rest for everybody."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, replace
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal.runner.commands.compose.plan import (
    BROKER,
    NATS_USERS,
    DeploymentPlan,
    mosquitto_conf,
    plan_of,
    secrets_of,
)
from vicinal.runner.commands.compose.project import IMAGES, certificates, checked, lay_secrets
from vicinal.runner.commands.compose.text import dump
from vicinal.runner.commands.deploy import kubernetes, nats
from vicinal.runner.commands.deploy.kubernetes import APPLY_LIMIT, RECORDER, SECRET_LIMIT
from vicinal.runner.errors import UserError
from vicinal.runner.record import directory

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from vicinal.topologies import LoadedScenario

_OURS = "Written by `vicinal deploy`"
FIRST = "kustomization.yaml"
_PLAY = Path(__file__).with_name("play.sh")  # the same for every deployment
# Files that only some deployments have; the script goes by which are there.
_OPTIONAL = ("namespace.yaml", "broker.yaml", "mosquitto.conf", nats.VALUES)
_NAMESPACE = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")


@dataclass(frozen=True, slots=True)
class DeployOptions:
    """What is asked for besides the scenario.

    Attributes:
        out: the deployment's folder.
        hosts: pods that carry the agents between them; None: one per agent.
        images: what the images' names begin with: ``<images>-agent:<version>``, ``<images>-recorder:...``.
        namespace: one that exists; None: one of its own is made.
        days: how long the certificates are valid.
        broker_image: in place of the pinned Mosquitto 2, or of the chart's nats-server.
        nats: whether the broker is a NATS cluster of three.
    """

    out: Path
    hosts: int | None = None
    images: str = IMAGES
    namespace: str | None = None
    days: int = 365
    broker_image: str | None = None
    nats: bool = False


@dataclass(frozen=True, slots=True)
class Deployment:
    """What was written.

    Attributes:
        out: where.
        plan: what.
        run: id of the run that the secrets are for.
        namespace: where it is going to be.
    """

    out: Path
    plan: DeploymentPlan
    run: str
    namespace: str


def write(loaded: LoadedScenario, wishes: DeployOptions, warn: Callable[[str], None]) -> Deployment:
    """Write a deployment, or write one again with new secrets.

    Raises:
        UserError: if it cannot be; a folder that holds anything else is left as it is.
    """
    out = wishes.out
    checked(loaded, wishes.hosts, wishes.days, wishes.images, warn)
    if loaded.spec.faults is not None:
        raise UserError("[faults]: fault injection is not supported on Kubernetes; remove the section")
    if wishes.namespace is not None and not _NAMESPACE.fullmatch(wishes.namespace):
        expected = "up to 63 lowercase letters, digits and hyphens, with no hyphen at an end"
        raise UserError(f"--namespace {wishes.namespace}: expected {expected}")
    _look(out)
    plan = replace(plan_of(loaded, wishes.hosts, None), unordered=True, nats=wishes.nats)
    # A scenario's name may be longer, and hold underscores.
    plan = replace(plan, name=plan.name.replace("_", "-")[:63].rstrip("-"))
    run = directory.new_run_id(str(loaded.spec.name))
    files = {name: text.encode() for name, text in secrets_of(loaded, plan, run).items()}
    files |= certificates(plan, run, wishes.days)
    secrets = _secrets(plan, files)
    if max(sum(len(files[file]) for file in held.values()) for held in secrets.values()) > APPLY_LIMIT:
        warn("Secrets of this size need `kubectl apply --server-side`, unless you use play.sh")
    images = tuple(f"{wishes.images}-{kind}:{version('vicinal')}" for kind in ("agent", RECORDER))
    shares = sum(name.startswith("parts-") for name in secrets)
    holds = kubernetes.objects(plan, (images[0], images[1]), wishes.broker_image, shares)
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
    """Secret -> key -> file: each reader has its own, and the agents' parts as many as they need.

    Raises:
        UserError: if a file is larger than a Secret may be.
    """

    def own(names: list[str]) -> dict[str, str]:
        return {name: name for name in names}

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
            raise UserError(
                f"{', '.join(held.values())} have {size:,} bytes, and the Secret {name} holds "
                f"{SECRET_LIMIT:,} at most; use {expected}"
            )
    return secrets


def _look(out: Path) -> None:
    """Refuse a folder that is somebody else's."""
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
