"""Read the passwords and certificates of existing folders, for ``--keep-secrets``."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal._deploy.compose.certificates import has_expired
from vicinal._deploy.compose.plan import BROKER, RECORDER
from vicinal._deploy.machines import folders
from vicinal._deploy.secrets_folder import SECRETS_FOLDER
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._deploy.compose.plan import DeploymentPlan
    from vicinal.broker.transport import Address

_BROKER_SECRETS = ("broker-acl", "broker-passwords", "broker.pem", "broker-key.pem")


@dataclass(frozen=True, slots=True)
class KeptSecrets:
    """What stays when folders are generated again.

    Attributes:
        lab, generation: those of the existing folders; see ``Turn``.
        passwords: by user name.
        authority: the certificate by which clients trust the broker.
        broker_files, broker_configuration: what the running broker has read.
    """

    lab: str
    generation: int
    passwords: Mapping[str, str]
    authority: bytes
    broker_files: dict[str, bytes]
    broker_configuration: str

    def require_same_broker(self, acl: bytes, configuration: str) -> None:
        """Raise ``UserError`` if the running broker cannot serve the new folders."""
        if acl != self.broker_files["broker-acl"]:
            raise _refuse("the graph or its division into folders has changed")
        if not self.broker_configuration.endswith(configuration):
            raise _refuse(f"the broker needs another {folders.BROKER_FILE}, as for larger messages")


def list_passwords(settings: Iterable[Mapping[str, Any]]) -> dict[str, str]:
    """Return the password of each user that the settings of agents and of the recorder name."""
    logins = []
    for entries in settings:
        logins += [entries.get(key) for key in ("shared", "recorder", "judge", "observer")]
        logins += [agent.get("access") for agent in entries.get("agents", ())]
    return {login["user"]: login["password"] for login in logins if login is not None}


def read_kept_secrets(out: Path, plan: DeploymentPlan, address: Address) -> KeptSecrets | None:
    """Return the secrets of the folders in ``out``, or None if it has no folders yet.

    Raises:
        UserError: if they cannot serve this deployment.
    """
    if not any(out.glob(f"*/{SECRETS_FOLDER}")):
        return None
    try:
        recorder = json.loads((out / RECORDER / folders.RECORDER_FILE).read_bytes())
        if "lab" not in recorder:
            raise _refuse("the folders are of version 0.9, whose broker has other permissions")
        agents = [json.loads((out / host.service / folders.AGENTS_FILE).read_bytes()) for host in plan.seats]
        kept = KeptSecrets(
            recorder["lab"]["id"],
            recorder["lab"]["generation"],
            list_passwords([recorder, *agents]),
            (out / RECORDER / SECRETS_FOLDER / "ca.pem").read_bytes(),
            {name: (out / BROKER / SECRETS_FOLDER / name).read_bytes() for name in _BROKER_SECRETS},
            (out / BROKER / folders.BROKER_FILE).read_text("utf-8"),
        )
        if (recorder["broker"]["host"], recorder["broker"]["port"]) != (address.host, address.port):
            raise _refuse("--at has changed")
        if has_expired(kept.authority):
            raise _refuse("the certificates have expired")
    except FileNotFoundError as error:
        raise _refuse(f"{error.filename} is missing, as for an agent that is new in the graph") from None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise _refuse(f"the folders in {out} cannot be read ({error})") from None
    return kept


def _refuse(cause: str) -> UserError:
    return UserError(f"--keep-secrets: {cause}; omit the option, copy all folders, and restart the broker")
