"""Replace the files that an earlier ``vicinal.compose`` wrote, but never lose an edit."""

import contextlib
import json
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal._deploy.compose.build_context import CONTEXT_FOLDER, DOCKERFILE
from vicinal._deploy.compose.setup_settings import SETUP_FILE
from vicinal.errors import UserError
from vicinal.node._user_code.modules.bundle import digest_files

if TYPE_CHECKING:
    from pathlib import Path

README = "README.md"
DIGESTS_FILE = ".written.json"  # the digest of each file as it was written
# The command ``vicinal compose`` replaces these by itself.
_GENERATED = ("compose.yaml", "mosquitto.conf", "play.sh", f"{CONTEXT_FOLDER}/{DOCKERFILE}")


@contextlib.contextmanager
def replace_files(out: Path, files: Mapping[str, bytes]) -> Iterator[None]:
    """Write the files for the command in the ``with`` block, and restore the folder if that fails.

    Raises:
        UserError: if a file would be lost that the user has written or edited.
    """
    digests = _read_digests(out)
    present = _read_files(out, [*digests, *files])
    # A user's module may lie in the folder itself, and a user's README need not give way.
    own = [x for x in present if x not in digests and (x == README or present[x] == files[x])]
    new = {name: content for name, content in files.items() if name not in own}
    old = {name: content for name, content in present.items() if name not in own}
    for name, digest in digest_files(old).items():
        if digests.get(name) != digest and new.get(name) != old[name]:
            reason = "has been edited" if name in digests else "was not written by vicinal"
            raise UserError(
                f"{out / name} {reason}, so nothing was written; delete it, or choose another out"
            )
    old = {name: content for name, content in old.items() if name not in _GENERATED}
    folders = {folder for name in new for folder in (out / name).parents if not folder.exists()}
    try:
        _exchange_files(out, old, new)
        yield
    except BaseException:
        _exchange_files(out, new, old)
        for folder in sorted(folders, reverse=True):
            with contextlib.suppress(OSError):  # the command has left something in it
                folder.rmdir()
        raise
    written = digest_files(new | _read_files(out, [*_GENERATED, SETUP_FILE]))
    (out / DIGESTS_FILE).write_bytes(json.dumps(written, indent=1).encode() + b"\n")


def _read_digests(out: Path) -> dict[str, str]:
    try:
        digests = dict(json.loads((out / DIGESTS_FILE).read_bytes()))
    except FileNotFoundError, ValueError, TypeError:  # then no file counts as vicinal's
        return {}
    return {name: x for name, x in digests.items() if (out / name).resolve().is_relative_to(out.resolve())}


def _read_files(out: Path, names: list[str]) -> dict[str, bytes]:
    return {name: (out / name).read_bytes() for name in names if (out / name).is_file()}


def _exchange_files(out: Path, old: Mapping[str, bytes], new: Mapping[str, bytes]) -> None:
    for name in old:
        if (out / name).is_file():
            (out / name).unlink()
    for name, content in new.items():
        (out / name).parent.mkdir(parents=True, exist_ok=True)
        (out / name).write_bytes(content)
