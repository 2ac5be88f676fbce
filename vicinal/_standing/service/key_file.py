"""The file in an agent's state folder that holds the member's secret key."""

import contextlib
import logging
import os
import shlex
import tempfile
from typing import TYPE_CHECKING

from vicinal._base.system.private_folders import make_private_folder
from vicinal._standing.files.keys import NO_KEYS
from vicinal.errors import UserError
from vicinal.node._privacy.requirement import describe_missing_cryptography

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._standing.files.network import NetworkFile
    from vicinal.node._privacy.keys import SecretKey

_log = logging.getLogger("vicinal.agent")
SECRET_KEY_FILE = "secret-key.pem"


def create_key_if_missing(state: Path) -> tuple[SecretKey, bool]:
    """Return the secret key in a state folder, and whether this call created it. A key is never replaced.

    Raises:
        UserError: if the folder cannot be written, or holds a damaged key.
    """
    if missing := describe_missing_cryptography():
        raise UserError(f"keys need {missing}")
    from vicinal.node._privacy.keys import SecretKey

    path, created = state / SECRET_KEY_FILE, False
    try:
        make_private_folder(state)
        if not path.exists():
            # The temporary file has mode 0600. Linking it is atomic and, unlike renaming, replaces nothing.
            with tempfile.NamedTemporaryFile(dir=state, prefix=".new-") as file:
                file.write(SecretKey.generate().to_pem())
                file.flush()
                os.fsync(file.fileno())
                if os.geteuid() == 0:  # the agent runs as the folder's owner
                    os.fchown(file.fileno(), state.stat().st_uid, state.stat().st_gid)
                with contextlib.suppress(FileExistsError):
                    os.link(file.name, path)
                    created = True
    except OSError as error:
        raise UserError(f"{state}: {error.strerror}; expected a folder that can be written") from None
    return _read_key(path), created


def load_member_key(network: NetworkFile, member: str, state: Path) -> SecretKey | None:
    """Return the member's secret key, or None if the network file lists no public key for it.

    Raises:
        UserError: if the network awaits its keys, or the secret key is missing, damaged or another.
    """
    path, command = state / SECRET_KEY_FILE, shlex.join(["vicinal", "network", "key", "--state", str(state)])
    if network.awaits_keys:
        raise UserError(
            f"{network.path}: has no keys yet. Give the operator the public key that `{command}` prints, for "
            "`vicinal network set-keys`. For a trial without encryption, replace [keys] by "
            f'keys = "{NO_KEYS}" at the top of the file'
        )
    if (public := (network.config.keys or {}).get(member)) is None:
        return None
    remedy = f"Restore the file from a backup, or give the operator the public key that `{command}` prints"
    if not os.path.lexists(path):
        raise UserError(f"{path}: missing, but {network.path} has a key for {member}. {remedy}")
    key = _read_key(path)
    if key.public != public:
        raise UserError(f"{path}: does not belong to keys.{member} in {network.path}. {remedy}")
    return key


def _read_key(path: Path) -> SecretKey:
    from vicinal.node._privacy.keys import SecretKey

    try:
        key, mode = SecretKey.from_pem(path.read_bytes()), path.stat().st_mode
    except OSError as error:
        raise UserError(f"{path}: cannot be read ({error.strerror})") from None
    except ValueError as error:
        raise UserError(f"{path}: {error}; restore it, or delete it and run vicinal network key") from None
    if mode & 0o077:
        _log.warning("%s can be read by other users of this machine; restrict it with chmod 600", path)
    return key
