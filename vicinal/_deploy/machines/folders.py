"""The layout of a folder that is copied to a machine, and the names of its runs.

Only ``secrets/`` and the broker's configuration are generated. Paths in them are relative, and their run id
lacks the run's name, so that a folder works at any path and for any number of runs. An agent keeps what it
needs after a restart in ``state/<run id>``, and the recorder writes to ``runs/<run id>``. A series has
the agents' settings and the scenario once more for each seed.
"""

import re
import secrets
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal._base.build import build_id
from vicinal._base.system.portability import lock_file
from vicinal._base.system.private_folders import make_private_folder
from vicinal._deploy.secrets_folder import SECRETS_FOLDER
from vicinal._results.record.run_files.files import read_json
from vicinal.broker import topics
from vicinal.broker.transport import OutOfDateCertificate
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

AGENTS_FILE = f"{SECRETS_FOLDER}/part.json"
RECORDER_FILE = f"{SECRETS_FOLDER}/recorder.json"
SCENARIO_FILE = f"{SECRETS_FOLDER}/scenario.json"
BROKER_FILE = "mosquitto.conf"
STATE_FOLDER = "state"
RUNS_FOLDER = "runs"
CERTIFICATE_KEYS = ("ca", "cert", "key")  # the fields of an ``Address`` that are paths
DEFAULT_RUN_NAME = "first"
# Each generation has new passwords and certificates, which is the usual reason for a refused connection.
STALE_COPY_ADVICE = "if you have repeated `vicinal deploy`, copy all folders, and restart the broker"
OUTDATED_FOLDER = "this folder is older than that of another machine; copy it again from `vicinal deploy`"
# A run id is one level of a topic, which has at most 64 characters. These two lengths leave 8 for the rest.
_MAX_SCENARIO_CHARACTERS = 24
_RUN_NAME = re.compile(r"[A-Za-z0-9_-]{1,32}")


@dataclass(frozen=True, slots=True)
class Turn:
    """A single run, or one run of a series.

    Attributes:
        lab: the id of the passwords and certificates, which ``--keep-secrets`` keeps.
        generation: how often the folders have been generated again with these secrets.
        series: the deployment's id and the value of ``--run``.
        name: the value of ``--run`` and, in a series, the seed.
        run: the run's id.
        seeds: those of the series, or none for a single run.
        position: the run's index in the series.
    """

    lab: str
    generation: int
    series: str
    name: str
    run: str
    seeds: tuple[int, ...]
    position: int

    @property
    def seed(self) -> int | None:
        """The run's seed, if it belongs to a series."""
        return self.seeds[self.position] if self.seeds else None

    @property
    def is_last(self) -> bool:
        """Whether no run follows."""
        return self.position + 1 >= len(self.seeds)

    def finished_file(self, folder: Path) -> Path:
        """Return the file that exists once a folder is done with this run."""
        return folder / STATE_FOLDER / self.run / "finished"


def list_turns(folder: Path, file: str, name: str) -> list[Turn]:
    """Return the runs that a folder plays under ``--run name``. It raises like ``read_settings``."""
    settings = read_settings(folder, file, name)
    lab, series = settings["lab"], settings["run"]
    seeds = tuple(lab["seeds"])
    suffixes = [f"-seed{seed}" for seed in seeds] or [""]
    if not topics.LEVEL.match(series + suffixes[-1]):
        raise UserError(f"--run {name}: the id {series}{suffixes[-1]} is too long; choose a shorter name")
    return [
        Turn(lab["id"], lab["generation"], series, name + suffix, series + suffix, seeds, position)
        for position, suffix in enumerate(suffixes)
    ]


def name_for_seed(file: str, seed: int | None) -> str:
    """Return the name of ``AGENTS_FILE`` or ``SCENARIO_FILE`` for a seed of a series."""
    return file if seed is None else f"{file.removesuffix('.json')}.seed{seed}.json"


def explain_refusal(error: BaseException) -> str:
    """Return the message for a connection that the broker or this machine has refused."""
    if any(isinstance(x, OutOfDateCertificate) for x in (error, error.__cause__)):
        return f"{error}; set the clock if that is wrong, or else renew the folders with `vicinal deploy`"
    return f"{error}; {STALE_COPY_ADVICE}"


def new_deployment_id(scenario: str) -> str:
    """Return the beginning of a deployment's run ids. It keeps apart deployments that share a broker."""
    return f"{scenario[:_MAX_SCENARIO_CHARACTERS]}-{secrets.token_hex(3)}"


def require_run_name(name: str) -> None:
    """Raise ``UserError`` if a name cannot be part of a topic and of a path."""
    if not _RUN_NAME.fullmatch(name):
        raise UserError(f"--run {name!r}: expected 1 to 32 letters a-z and A-Z, digits, - and _")


def read_settings(folder: Path, file: str, name: str) -> dict[str, Any]:
    """Read the settings of the agents or the recorder, with the id of the run ``name`` and absolute paths
    of certificates.

    Raises:
        UserError: if the file is damaged, or another build of vicinal wrote it.
    """
    settings = read_json(folder / file, "settings")
    try:
        build = settings["build"]
        settings["run"] = f"{settings['run']}-{name}"
        settings["broker"] |= _absolute_certificate_paths(settings["broker"], folder)
    except (KeyError, TypeError) as error:
        raise UserError(f"{folder / file}: is damaged ({error!r}); copy the folder again") from None
    if build != build_id():
        raise UserError(
            f"{folder}: was written by build {build} of vicinal, but this machine has build {build_id()}; "
            "install the same vicinal on all machines, and write the folders with that"
        )
    return dict(settings)


def _absolute_certificate_paths(broker: Mapping[str, Any], folder: Path) -> dict[str, str]:
    return {key: str(folder.absolute() / broker[key]) for key in CERTIFICATE_KEYS if broker[key] is not None}


@contextmanager
def occupy_folder(folder: Path) -> Iterator[None]:
    """Keep other processes from using a folder. They would have the same login, so the broker would
    disconnect each in turn.

    Raises:
        UserError: if the folder is in use or cannot be written.
    """
    with ExitStack() as stack:
        try:
            make_private_folder(folder / STATE_FOLDER)
            stack.enter_context(lock_file(folder / STATE_FOLDER / "lock"))
        except BlockingIOError:
            raise UserError(f"{folder}: is already running on this machine; stop that first") from None
        except OSError as error:
            raise UserError(f"{error.filename}: {error.strerror}; the folder must be writable") from None
        yield
