"""Write a folder for each process of a deployment on machines. Only the owner can read the secrets."""

import json
import shutil
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.system.portability import current_owner
from vicinal._caller.request.masked_runs import refuse_masked_sums
from vicinal._deploy.compose.certificates import CertificateAuthority
from vicinal._deploy.compose.plan import (
    BROKER,
    RECORDER,
    DeploymentPlan,
    Site,
    generate_secret_files,
    plan_deployment,
)
from vicinal._deploy.compose.project import DEFAULT_IMAGE_PREFIX, validate_for_containers
from vicinal._deploy.machines import broker_site, folders
from vicinal._deploy.machines.kept_secrets import list_passwords, read_kept_secrets
from vicinal._deploy.project_writer import ProjectFiles, foreign_file_error
from vicinal._deploy.secrets_folder import (
    INDEX_FILE,
    SECRETS_FOLDER,
    refuse_foreign_secrets,
    replace_secrets_directory,
)
from vicinal.broker import access
from vicinal.errors import UserError
from vicinal.node._user_code.modules.bundle import digest_files

if TYPE_CHECKING:
    from vicinal.broker.transport import Address
    from vicinal.topologies import LoadedScenario

_COMMAND = "deploy"
_PRIVATE_FOLDERS = (folders.RUNS_FOLDER, SECRETS_FOLDER, folders.STATE_FOLDER)
_BROKER_HEADER = """\
# Written by `vicinal deploy`. `vicinal start` runs Mosquitto with this file. On a machine without vicinal,
# run `mosquitto -c mosquitto.conf` in this folder.
"""
# The owner may also write the secrets, because scp could not copy a new folder over read-only files.
_SECRET_MODE = 0o600

type Secrets = dict[str, bytes]


@dataclass(frozen=True, slots=True)
class MachinesOptions:
    """Options for generating the folders.

    Attributes:
        out: the directory that receives the folders.
        at: the value of ``--at``, or None for the scenario's ``broker.url``.
        hosts: the number of folders for agents, or None for one per agent.
        days: the validity period of the certificates.
        keep_secrets: whether the broker that serves the existing folders must also serve the new ones.
    """

    out: Path
    at: str | None = None
    hosts: int | None = None
    days: int = 365
    keep_secrets: bool = False


@dataclass(frozen=True, slots=True)
class MachinesDeployment:
    """The generated folders.

    Attributes:
        out: the directory that holds them.
        plan: the agents' processes, whose names are those of their folders.
        broker: where the broker is.
        has_broker_folder: whether vicinal has configured the broker, which then enforces the graph.
        has_kept_secrets: whether the broker's folder is as it was.
    """

    out: Path
    plan: DeploymentPlan
    broker: Address
    has_broker_folder: bool
    has_kept_secrets: bool = False


def write_folders(
    loaded: LoadedScenario,
    options: MachinesOptions,
    warn: Callable[[str], None],
    series: Sequence[LoadedScenario],
) -> MachinesDeployment:
    """Write the folders, or regenerate them. Recorded runs stay.

    Args:
        series: for folders that play several seeds, the scenario with each. The first is ``loaded``.
    Raises:
        UserError: if they cannot be written. If that would replace a file of the user's, nothing is written.
    """
    is_existing = broker_site.names_existing_broker(options.at)
    if is_existing:
        address = broker_site.find_existing_broker(loaded, options.at)
    else:
        address = broker_site.parse_host_and_port(str(options.at))
    _validate_scenario(loaded, options, warn)
    for other in series[1:]:
        _require_same_graph(loaded, other)
        _validate_scenario(other, options, warn)
    plan = _plan(loaded, options)
    deployment_id = folders.new_deployment_id(str(loaded.spec.name))
    if options.keep_secrets and is_existing:
        raise UserError("--keep-secrets: a broker of your own keeps its login anyway; omit the option")
    kept = read_kept_secrets(options.out, plan, address) if options.keep_secrets else None

    broker_keys: Secrets = {}
    if is_existing:
        certificates = _read_certificates(address)
    elif kept is not None:
        certificates, broker_keys = {"ca.pem": kept.authority}, kept.broker_files
    else:
        certificates, broker_keys = _issue_certificates(address, deployment_id, options.days)
    paths = {key: f"{SECRETS_FOLDER}/{key}.pem" for key in folders.CERTIFICATE_KEYS}
    paths = {key: path for key, path in paths.items() if f"{key}.pem" in certificates}
    located = replace(address, ca=paths.get("ca"), cert=paths.get("cert"), key=paths.get("key"))
    site = Site(located, SECRETS_FOLDER, folders.STATE_FOLDER, any_run=True, has_existing_broker=is_existing)
    lab: dict[str, object] = {
        "id": deployment_id,
        "generation": 0,
        "seeds": [run.spec.seed for run in series],
    }
    if kept is not None:
        kept_files = generate_secret_files(loaded, plan, deployment_id, site)
        kept.require_same_broker(kept_files["broker-acl"], _mosquitto_conf(address, plan))
        site = replace(site, passwords=kept.passwords)
        lab |= {"id": kept.lab, "generation": kept.generation + 1}
    files = generate_secret_files(loaded, plan, deployment_id, site)
    secrets = {name: own | certificates for name, own in _share_out_files(loaded, plan, files, lab).items()}

    settings = ["recorder.json", *(f"{host.service}.json" for host in plan.seats)]
    site = replace(site, passwords=list_passwords(json.loads(files[name]) for name in settings))
    for run in series:
        run_plan = _plan(run, options)  # the agents' arrays may depend on the seed
        run_files = generate_secret_files(run, run_plan, deployment_id, site)
        for name, own in _share_out_files(run, run_plan, run_files, lab, run.spec.seed).items():
            secrets[name] = own | secrets[name]

    public = {"": ProjectFiles(_COMMAND, {}, [f"/*/{name}/" for name in _PRIVATE_FOLDERS])}
    if not is_existing:
        secrets[BROKER] = _select(files, "broker-acl", "broker-passwords") | broker_keys
        public[BROKER] = ProjectFiles(_COMMAND, {folders.BROKER_FILE: _mosquitto_conf(address, plan)}, ())
    try:
        _refuse_foreign_files(options.out, secrets.keys(), public)
        _write(options.out, secrets, public)
    except OSError as error:
        raise UserError(f"{error.filename or options.out}: {error.strerror}") from None
    return MachinesDeployment(options.out, plan, address, not is_existing, has_kept_secrets=kept is not None)


def _plan(loaded: LoadedScenario, options: MachinesOptions) -> DeploymentPlan:
    return replace(plan_deployment(loaded, options.hosts, None, page=True), unordered=True)


def _require_same_graph(first: LoadedScenario, other: LoadedScenario) -> None:
    if first.agents != other.agents or set(first.graph.edges) != set(other.graph.edges):
        generator = getattr(first.spec.topology, "generator", None)
        raise UserError(
            f"--seeds: the graph{f' {generator}' if generator else ''} differs between the seeds "
            f"{first.spec.seed} and {other.spec.seed}, but the broker enforces one graph; set topology.seed"
        )


def _validate_scenario(loaded: LoadedScenario, options: MachinesOptions, warn: Callable[[str], None]) -> None:
    refuse_masked_sums(loaded, "deploy machines", "the agents publish their results through the broker")
    if loaded.spec.faults is not None:
        raise UserError("[faults]: vicinal cannot inject faults on your machines; remove the section")
    if loaded.spec.recovery.on_down == "continue" and not loaded._has_async_agents:
        raise UserError(
            'recovery.on_down = "continue": agents would end without a machine that starts late, and the '
            "recorder needs the result of every agent; remove the key"
        )
    # The machines may have any packages, like images with the user's requirements.
    validate_for_containers(
        loaded, options.hosts, options.days, DEFAULT_IMAGE_PREFIX, warn, adds_packages=True
    )


def _read_certificates(address: Address) -> Secrets:
    """Return the user's files that a client of an existing broker needs."""
    paths = {key: getattr(address, key) for key in folders.CERTIFICATE_KEYS}
    return {f"{key}.pem": Path(path).read_bytes() for key, path in paths.items() if path is not None}


def _issue_certificates(address: Address, deployment_id: str, days: int) -> tuple[Secrets, Secrets]:
    """Return the file that clients need to trust the broker, and the broker's certificate and key."""
    authority = CertificateAuthority(f"vicinal {deployment_id}", days)
    broker = authority.issue_server_certificate([address.host])
    return {"ca.pem": authority.certificate}, {"broker.pem": broker.certificate, "broker-key.pem": broker.key}


def _select(files: Secrets, *names: str) -> Secrets:
    return {name: files[name] for name in names}


def _share_out_files(
    loaded: LoadedScenario,
    plan: DeploymentPlan,
    files: Secrets,
    lab: Mapping[str, object],
    seed: int | None = None,
) -> dict[str, Secrets]:
    """Return the files of the recorder and of each process of agents, by folder.

    Args:
        lab: what all settings say about the lab; see ``folders.Turn``.
        seed: for a run of a series, the seed after which its files are named.
    """

    def extend(file: str, **entries: object) -> bytes:
        return json.dumps(json.loads(files[file]) | entries, indent=1).encode()

    listeners = sorted(loaded._recorded_with_world.union(host.agents[0] for host in plan.seats))
    shares = {
        RECORDER: {
            "recorder.json": extend("recorder.json", lab={**lab, "listeners": listeners}),
            folders.name_for_seed("scenario.json", seed): files["scenario.json"],
            **_select(files, *plan.modules, *plan.arrays),
        }
    }
    code = digest_files(_select(files, *plan.modules))
    name = folders.name_for_seed(Path(folders.AGENTS_FILE).name, seed)
    for host in plan.seats:
        start = extend(f"{host.service}.json", lab={**lab, "code": code})
        shares[host.service] = {name: start} | _select(files, *plan.modules, *host.arrays)
    return shares


def _mosquitto_conf(address: Address, plan: DeploymentPlan) -> str:
    """Return the Mosquitto configuration: TLS only, no anonymous users, permissions from the graph."""
    # Unless it is for this machine alone, listen on every interface. The machine may not own the address
    # by which others reach it, and its own name often resolves to a loopback address.
    interface = address.host if broker_site.is_loopback(address.host) else ""
    acl, passwords = f"{SECRETS_FOLDER}/broker-acl", f"{SECRETS_FOLDER}/broker-passwords"
    return (
        _BROKER_HEADER
        + access.mosquitto_config(interface, address.port, acl, passwords, plan.workload)
        + f"certfile {SECRETS_FOLDER}/broker.pem\nkeyfile {SECRETS_FOLDER}/broker-key.pem\n"
        + "# Started by root, Mosquitto would change to a user that cannot read the secrets.\n"
        + "user root\n"
    )


def _refuse_foreign_files(out: Path, names: Collection[str], public: Mapping[str, ProjectFiles]) -> None:
    for name, files in public.items():
        files.refuse_foreign_files(out / name)
    for name in names:
        secrets = out / name / SECRETS_FOLDER
        if (out / name).is_file():
            raise foreign_file_error(out / name, _COMMAND)
        # No earlier version wrote these folders, so one without an index is the user's.
        if secrets.is_dir() and any(secrets.iterdir()) and not (secrets / INDEX_FILE).exists():
            raise foreign_file_error(secrets, _COMMAND)
        refuse_foreign_secrets(out / name, _COMMAND)
    for folder in _list_obsolete_folders(out, names):
        refuse_foreign_secrets(folder, _COMMAND)


def _list_obsolete_folders(out: Path, names: Collection[str]) -> list[Path]:
    """Return the folders that an earlier generation wrote for processes which no longer exist."""
    markers = [*out.glob(f"agent-*/{folders.AGENTS_FILE}"), *out.glob(f"host-*/{folders.AGENTS_FILE}")]
    found = [marker.parents[1] for marker in markers]
    if (out / BROKER / SECRETS_FOLDER / "broker-acl").exists() and not (out / BROKER / ".gitignore").exists():
        found.append(out / BROKER)  # a Compose or Kubernetes project of that name would have a .gitignore
    return [f for f in found if f.name not in names and (f / SECRETS_FOLDER / INDEX_FILE).exists()]


def _write(out: Path, secrets: Mapping[str, Secrets], public: Mapping[str, ProjectFiles]) -> None:
    out.mkdir(parents=True, exist_ok=True)
    for folder in _list_obsolete_folders(out, secrets.keys()):
        shutil.rmtree(folder / SECRETS_FOLDER)
        ProjectFiles(_COMMAND, {}, (), obsolete=[folders.BROKER_FILE]).write(folder)
        with suppress(OSError):  # it stays if it has other files
            folder.rmdir()
    for name, files in secrets.items():
        (out / name).mkdir(mode=0o700, exist_ok=True)
        replace_secrets_directory(out / name, files, current_owner(), mode=_SECRET_MODE)
    for name, public_files in public.items():
        public_files.write(out / name)
