"""Write the files of a Compose project. Only the owner can read the secrets."""

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal import __version__
from vicinal._base.spelling import choose_spelling, spell_option
from vicinal._base.system.portability import change_owner, current_owner
from vicinal._caller.request import limits as _limits
from vicinal._caller.request.masked_runs import refuse_masked_sums
from vicinal._deploy.compose import build_context, self_contained, setup_settings, user_settings
from vicinal._deploy.compose.build_context import BuildContext
from vicinal._deploy.compose.certificates import CertificateAuthority
from vicinal._deploy.compose.missing_packages import warn_of_missing_packages
from vicinal._deploy.compose.pins import ImagePackages, choose_packages, describe_pins
from vicinal._deploy.compose.plan import (
    BROKER,
    CLUSTER_SERVERS,
    GUEST,
    MAX_CONTAINERS,
    RECORDER,
    DeploymentPlan,
    GuestAuthentication,
    generate_secret_files,
    mosquitto_conf,
    plan_deployment,
)
from vicinal._deploy.compose.requirements import read_requirements
from vicinal._deploy.compose.services import build_compose_document
from vicinal._deploy.compose.yaml_writer import dump_yaml
from vicinal._deploy.project_writer import ProjectFiles, foreign_file_error
from vicinal._deploy.secrets_folder import refuse_foreign_secrets, replace_secrets_directory
from vicinal._results.judge import precheck
from vicinal._results.record.run_files import directory
from vicinal.errors import UserError
from vicinal.node._user_code.source_files import is_bundled
from vicinal.node.secret_values import SECRET_VALUES_FILE
from vicinal.runner._launch.hosts.host_groups import warn_of_fallback
from vicinal.runner._launch.hosts.placement import require_host_count
from vicinal.topologies.catalog import SCENARIO_FOLDER

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

# If root generates the project, the secret files are given this user id and group id. The containers never
# run as root, so they could not read files owned by root.
NON_ROOT_UID = 10001
# Each folder that vicinal writes into `runs` has one of these files.
_OUTPUT_FILES = (
    "resolved.json",
    "meta.json",
    "failed.json",
    "sweep.json",
    "deviation.json",
    "equilibria.json",
    "study.json",
)
_GENERATED_MARK = "Written by `vicinal compose`"
_COMMENT = f"""{_GENERATED_MARK} from the scenario {{name}}. Edit the scenario, not this file.
This file contains no secrets. The same command generates ./secrets and .env. Start the project with:

    sh play.sh"""
_SELF_CONTAINED_COMMENT = f"""{_GENERATED_MARK} from the scenario {{name}}. Edit the scenario, not this file.
This file contains no secrets. The service `setup` generates them for each run. Start the project with:

    docker compose up"""
_PLAY_SCRIPT = Path(__file__).with_name("play.sh")  # every project gets an identical copy of this script


DEFAULT_IMAGE_PREFIX = "vicinal"

Warn = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class ComposeOptions:
    """Options for generating a Compose project.

    Attributes:
        out: the project directory.
        hosts: the number of agent processes, or None for one per agent.
        checkout: a source checkout to build the images from, relative to ``out``, or None to use existing
            images.
        images: the prefix of the image names ``<images>-agent:<version>`` and
            ``<images>-recorder:<version>``.
        guest: how clients on this machine authenticate with the broker, or None to admit none.
        days: the validity period of the certificates.
        page: whether to serve a web page that shows the run.
        broker_image: a Mosquitto 2 image to use instead of the pinned one.
        memory: memory limits as for ``--memory``, such as ``["512M", "recorder=2G"]``.
        with_dockerfile: whether the project builds its own images, from a copy of the installed vicinal.
        requirements: a requirements file with further packages for those images. It implies
            ``with_dockerfile``.
        reader: whether ``mosquitto_sub`` in the broker's container may read the agents' messages.
    """

    out: Path
    hosts: int | None = None
    checkout: str | None = None
    images: str = DEFAULT_IMAGE_PREFIX
    guest: GuestAuthentication | None = None
    days: int = 365
    page: bool = False
    broker_image: str | None = None
    memory: Sequence[str] = ()
    with_dockerfile: bool = False
    requirements: Path | None = None
    reader: bool = False


@dataclass(frozen=True, slots=True)
class ComposeProject:
    """A generated Compose project.

    Attributes:
        out: the project directory.
        plan: the project's processes and settings.
        run: the id of the run that the secrets are for.
        owner: the user and group id that own the secrets and run the containers.
    """

    out: Path
    plan: DeploymentPlan
    run: str
    owner: tuple[int, int]


def write_project(
    loaded: LoadedScenario, wishes: ComposeOptions, warn: Warn = lambda text: None
) -> ComposeProject:
    """Write a new Docker Compose project, or regenerate an existing one with new passwords and keys.

    Args:
        loaded: the scenario.
        wishes: the project options.
        warn: called with each warning.
    Raises:
        UserError: if the project cannot be written. If it would replace a file of the user's, nothing is
            written.
    """
    out = wishes.out
    packages = _choose_packages(loaded, wishes, warn)
    plan = _validate_and_plan(loaded, wishes, packages, warn)
    context = None if packages is None else BuildContext.collect(packages, out)
    run = directory.new_run_id(str(loaded.spec.name))
    files = generate_all_secrets(loaded, plan, run, wishes.days)
    text = dump_yaml(_build_document(plan, wishes, context), _COMMENT.format(name=loaded.spec.name))
    owner = current_owner() if current_owner()[0] else (NON_ROOT_UID, NON_ROOT_UID)
    public_files = _collect_public_files(wishes, plan, text, warn, user=f"{owner[0]}:{owner[1]}", run=run)
    try:
        public_files.refuse_foreign_files(out)
        refuse_foreign_secrets(out, "compose")
        _refuse_foreign_folders(out)
        build_context.refuse_foreign_context(out, context)
        out.mkdir(parents=True, exist_ok=True)
        replace_secrets_directory(out, files, owner)
        runs = out / "runs"
        runs.mkdir(mode=0o700, exist_ok=True)
        change_owner(runs, owner)
        if _is_self_contained(out):
            (out / setup_settings.SETUP_FILE).unlink(missing_ok=True)
        _write_public_files(public_files, out, warn)
        build_context.replace_context(out, context)
    except OSError as error:
        raise UserError(f"{error.filename or out}: {error.strerror}") from None
    return ComposeProject(out, plan, run, owner)


def write_self_contained_project(
    loaded: LoadedScenario, options: ComposeOptions, overrides: Sequence[str], seed: int | None, warn: Warn
) -> DeploymentPlan:
    """Write a Compose project that generates its own secrets in a setup container. That container loads
    the scenario file again, applying ``overrides`` and ``seed``. A bundled scenario is copied into it.

    Raises:
        UserError: if the project cannot be written, or needs a feature that such projects lack.
    """
    out = options.out
    packages = _choose_packages(loaded, options, warn)
    # Whoever gets the folder may be unable to write it again with `recovery.restart`.
    plan = replace(_validate_and_plan(loaded, options, packages, warn), restarts_by_hand=True)
    context = None if packages is None else BuildContext.collect(packages, out)
    if plan.guest or (plan.harm and plan.harm.broker):
        refused = choose_spelling(
            command="--guest or broker-kill faults; leave those out, or give the command a scenario's file, "
            "such as a run's resolved.json, without --self-contained",
            python="broker-kill faults; leave those out, or use vicinal.run",
        )
        raise UserError(f"a project to hand out does not support {refused}")
    path = loaded.path.resolve()
    is_example = path.parent == SCENARIO_FOLDER.resolve()
    if is_example:
        path = out.resolve() / path.name
        if path.exists() and path.read_bytes() != loaded.path.read_bytes():
            edited = out / path.name
            raise UserError(
                f"{edited}: differs from the bundled scenario; name this file instead, or delete it"
            )
    if not path.is_relative_to(out.resolve()):
        raise UserError(f"--self-contained: {loaded.path} is outside {out}; copy it and its files there")
    if (out / setup_settings.SETUP_FILE).exists() and not _is_self_contained(out):
        raise foreign_file_error(out / setup_settings.SETUP_FILE, "compose")
    scenario = path.relative_to(out.resolve()).as_posix()
    layout = setup_settings.compose_file_settings(plan)
    given = format_options(options, overrides, seed)
    settings = setup_settings.SetupSettings(
        scenario, overrides, seed, options.hosts, options.days, layout, given
    )
    converted = self_contained.make_self_contained(
        _build_document(plan, options, context), plan, NON_ROOT_UID
    )
    text = dump_yaml(converted, _SELF_CONTAINED_COMMENT.format(name=loaded.spec.name))
    public_files = _collect_public_files(options, plan, text, warn, user=None, run=None)
    try:
        public_files.refuse_foreign_files(out)
        _refuse_foreign_folders(out)
        build_context.refuse_foreign_context(out, context)
        _warn_of_dropped_options(out, given, warn)
        if is_example:
            out.mkdir(parents=True, exist_ok=True)
            path.write_bytes(loaded.path.read_bytes())
        _write_public_files(public_files, out, warn)
        (out / setup_settings.SETUP_FILE).write_text(settings.to_json(), "utf-8", newline="\n")
        build_context.replace_context(out, context)
    except OSError as error:
        raise UserError(f"{error.filename or out}: {error.strerror}") from None
    return plan


def format_options(options: ComposeOptions, overrides: Sequence[str], seed: int | None) -> list[str]:
    """Return the options that generate a self-contained project again, from within its directory."""
    flags = {
        "--with-dockerfile": options.with_dockerfile or options.requirements is not None,
        "--page": options.page,
        "--reader": options.reader,
    }
    defaults = ComposeOptions(options.out)
    values = {
        "--requirements": _locate_requirements(options),
        "--build": options.checkout,
        "--hosts": options.hosts,
        "--images": None if options.images == defaults.images else options.images,
        "--broker-image": options.broker_image,
        "--days": None if options.days == defaults.days else options.days,
        "--seed": seed,
    }
    return [
        *(flag for flag, is_given in flags.items() if is_given),
        *(f"{option}={value}" for option, value in values.items() if value is not None),
        *(f"--memory={size}" for size in options.memory),
        *(f"--set={override}" for override in overrides),
    ]


def _locate_requirements(options: ComposeOptions) -> str | None:
    """Return the path of the requirements within the project, which is their copy if they lie outside."""
    if options.requirements is None:
        return None
    file = options.requirements.resolve()
    if file.is_relative_to(options.out.resolve()):
        return file.relative_to(options.out.resolve()).as_posix()
    return f"{build_context.CONTEXT_FOLDER}/requirements.txt"


def _warn_of_dropped_options(out: Path, given: Sequence[str], warn: Warn) -> None:
    """Warn if the project in ``out`` was generated with options that are not given now."""
    earlier = ["--with-dockerfile"] if build_context.has_context(out) else []
    if (out / setup_settings.SETUP_FILE).exists():
        try:
            settings = setup_settings.SetupSettings.read(out)
        except UserError:
            warn(f"{out / setup_settings.SETUP_FILE} could not be read, so its options may be dropped")
        else:
            earlier += settings.options or _infer_options(out, settings)
    kept = {*map(_without_value, given), "--broker-image"}  # its removal from .env has its own warning
    if dropped := [option for option in dict.fromkeys(earlier) if _without_value(option) not in kept]:
        warn(f"the project loses what {shlex.join(dropped)} gave it; to keep that, add it to this command")


def _infer_options(out: Path, settings: setup_settings.SetupSettings) -> list[str]:
    """Return the options that show in the settings of a project from before version 0.13."""
    page, reader = "page" in settings.layout, "reader" in settings.layout
    options = ComposeOptions(out, hosts=settings.hosts, days=settings.days, page=page, reader=reader)
    return format_options(options, settings.overrides, settings.seed)


def _without_value(option: str) -> str:
    """Return an option's name, and for ``--set`` its key."""
    name, _, value = option.partition("=")
    return value.partition("=")[0] if name == "--set" else name


def _write_public_files(files: ProjectFiles, out: Path, warn: Warn) -> None:
    notices = user_settings.list_notices(out, files.variables)
    files.write(out)
    for notice in notices:
        warn(notice)


def _is_self_contained(out: Path) -> bool:
    compose = out / "compose.yaml"
    return compose.exists() and f"\n  {self_contained.SETUP_SERVICE}:\n" in compose.read_text(
        "utf-8", "replace"
    )


def _validate_and_plan(
    loaded: LoadedScenario, options: ComposeOptions, packages: ImagePackages | None, warn: Warn
) -> DeploymentPlan:
    """Validate the options, and plan the deployment."""
    adds_packages = packages is not None and bool(packages.copies or packages.requirements)
    validate_for_containers(
        loaded, options.hosts, options.days, options.images, warn, adds_packages=adds_packages
    )
    plan = plan_deployment(
        loaded,
        options.hosts,
        options.guest,
        page=options.page,
        memory=options.memory,
        adds_packages=adds_packages,
        reader=options.reader,
    )
    if plan.containers > MAX_CONTAINERS:
        hosts = choose_spelling(command="--hosts H", python="hosts=")
        raise UserError(
            f"{plan.containers} containers, {len(plan.seats)} of them for agents: a Docker network "
            f"holds {MAX_CONTAINERS}; use {hosts} to run several agents per container"
        )
    return plan


def _choose_packages(loaded: LoadedScenario, options: ComposeOptions, warn: Warn) -> ImagePackages | None:
    """Return the packages for the images that the project builds, or None if it builds none."""
    if not options.with_dockerfile and options.requirements is None:
        if options.images == DEFAULT_IMAGE_PREFIX:  # the contents of the user's own images are unknown
            warn_of_missing_packages(loaded._bundle.third_party_modules, warn)
        return None
    if options.checkout is not None:
        option = "--with-dockerfile" if options.with_dockerfile else "--requirements"
        raise UserError(f"--build {options.checkout}: {option} builds from the installed vicinal; omit one")
    stated = (
        [] if options.requirements is None else read_requirements(options.requirements, warn).splitlines()
    )
    named = (path.partition(":")[0] for path in loaded._user_code_paths() if not is_bundled(path))
    imports = [*loaded._bundle.third_party_modules, *(x for x in named if x not in loaded._bundle.modules)]
    packages = choose_packages(imports, stated)
    for sentence in describe_pins([line for line in packages.requirements if line not in stated]):
        warn(sentence)
    return packages


def _build_document(
    plan: DeploymentPlan, options: ComposeOptions, context: BuildContext | None
) -> dict[str, Any]:
    agent, recorder = agent_and_recorder_images(options.images)
    if context is None:
        return build_compose_document(plan, (agent, recorder), options.checkout)
    images = f"{agent}-{context.digest}", f"{recorder}-{context.digest}"
    return build_compose_document(plan, images, f"./{build_context.CONTEXT_FOLDER}", build_context.DOCKERFILE)


def agent_and_recorder_images(prefix: str) -> tuple[str, str]:
    """Return the names of the agent image and the recorder image."""
    return f"{prefix}-agent:{__version__}", f"{prefix}-recorder:{__version__}"


def generate_all_secrets(
    loaded: LoadedScenario, plan: DeploymentPlan, run: str, days: int
) -> dict[str, bytes]:
    """Generate all configurations, passwords, certificates and keys of a run, by file name."""
    return generate_secret_files(loaded, plan, run) | generate_certificates(plan, run, days)


def _collect_public_files(
    options: ComposeOptions,
    plan: DeploymentPlan,
    compose_text: str,
    warn: Warn,
    *,
    user: str | None,
    run: str | None,
) -> ProjectFiles:
    """Return the files that hold no secrets.

    Args:
        user, run: the containers' ``uid:gid`` and the run's id, or None if the project chooses them itself.
    """
    variables = user_settings.choose_variables(options.out, user, run, options.broker_image)
    variables.update(build_context.drop_too_old_base(options.out, warn))
    ignored = ["/.env", "/runs/", "/secrets/"]
    if run is None:  # the user's modules are in the project
        ignored.append("__pycache__/")
    return ProjectFiles(
        "compose",
        texts={
            "compose.yaml": compose_text,
            "mosquitto.conf": f"# {_GENERATED_MARK}.\n{mosquitto_conf(plan)}",
            "play.sh": _PLAY_SCRIPT.read_text("utf-8"),
        },
        ignored=ignored,
        variables=variables,
    )


def validate_for_containers(
    loaded: LoadedScenario,
    hosts: int | None,
    days: int,
    images: str,
    warn: Warn,
    *,
    adds_packages: bool = False,
) -> None:
    """Validate a scenario and the options for running it in containers.

    Args:
        adds_packages: whether the images get the user's packages, which may then hold the scenario's code.
    Raises:
        UserError: if an option is out of range or the scenario cannot run in containers.
    """
    refuse_masked_sums(loaded, "containers", "they publish their results through the broker")
    if loaded.spec.faults is not None:
        loaded.spec.faults.warn_of_ignored_timing("in containers", warn)
    require_host_count(hosts, len(loaded.agents))
    warn_of_fallback(loaded, hosts or len(loaded.agents), warn)
    if not 1 <= days <= 3650:
        raise UserError(f"days = {days}: expected 1 to 3650")
    _limits.require_within_limits(loaded, _limits.ExecutionMode("containers"), warn)
    precheck.require_solvable(loaded, warn)
    packages = {name.partition(":")[0].partition(".")[0] for name in loaded._user_code_paths()}
    has_standard_images = images == DEFAULT_IMAGE_PREFIX and not adds_packages
    if packages - {"vicinal"} and not loaded.own_modules and has_standard_images:
        remedy = choose_spelling(
            command="pass --images with images that contain it, or name its package in the --requirements of "
            "vicinal compose",
            python="name its package in requirements=",
        )
        raise UserError(
            "the scenario uses a custom class that is not defined in the scenario's directory; put "
            f"its module there, or {remedy}"
        )


def _refuse_foreign_folders(out: Path) -> None:
    """Raise ``UserError`` if the user has their own ``secrets`` or ``runs``, whose owner would change."""
    if (out / "compose.yaml").exists():
        return
    has_own_secrets = (out / "secrets").exists() and not (out / SECRET_VALUES_FILE).exists()
    foreign = [out / "secrets"] if has_own_secrets else []
    runs = out / "runs"
    if runs.is_dir():
        foreign += [entry for entry in sorted(runs.glob("[!.]*")) if not _is_run_output(entry)]
    elif runs.exists():
        foreign.append(runs)
    if foreign:
        raise UserError(
            f"{foreign[0]}: exists but does not belong to a compose project; "
            f"move it, or choose another {spell_option('out')}"
        )


def _is_run_output(folder: Path) -> bool:
    return any((folder / name).is_file() for name in _OUTPUT_FILES)


def generate_certificates(plan: DeploymentPlan, run: str, days: int) -> dict[str, bytes]:
    """Generate the TLS certificates and keys, by file name."""
    authority = CertificateAuthority(f"vicinal {run}", days)
    # The broker's certificate must cover its service name, which other containers use, and localhost, which
    # its health check and clients outside the project use.
    names = [BROKER, "localhost", "127.0.0.1", "::1"]
    broker = (
        authority.issue_cluster_certificate([*names, *CLUSTER_SERVERS])
        if plan.nats
        else authority.issue_server_certificate(names)
    )
    files = {"ca.pem": authority.certificate, "broker.pem": broker.certificate, "broker-key.pem": broker.key}
    if plan.harm is not None:
        recorder = authority.issue_server_certificate([RECORDER, "localhost"])
        files |= {"recorder.pem": recorder.certificate, "recorder-key.pem": recorder.key}
    if plan.guest == "certificate":
        guest = authority.issue_client_certificate(GUEST)
        files |= {"guest.pem": guest.certificate, "guest-key.pem": guest.key}
    return files
