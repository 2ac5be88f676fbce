"""Read the values that ``vicinal.compose`` has kept out of the files that a project hands out."""

import contextlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.errors import UserError

if TYPE_CHECKING:
    import os

SECRET_VALUES_FILE = "secrets/values.json"
# In a scenario, the table ``{SECRET_TAG: name}`` stands for the value of that name.
SECRET_TAG = "vicinal:secret"
# The key of a table can only be text, so there the name follows this prefix.
SECRET_KEY_PREFIX = f"{SECRET_TAG}:"


class SecretValues:
    """The texts in a project's ``secrets/values.json``, by name. A missing one raises ``UserError``.

    Args:
        file: a file in the project's folder, or its copy in a run's folder.
    """

    def __init__(self, file: str | os.PathLike[str]) -> None:
        self._path = locate_secret_values(Path(file))
        self._values = read_secret_values(self._path)

    def __getitem__(self, name: str) -> str:
        if name not in self._values:
            raise UserError(
                f"the value of {name} is missing, because Git ignores {SECRET_VALUES_FILE}. Get it from the "
                f"project's author, and put it into {self._path}, as in {json.dumps({name: '...'})}"
            )
        return self._values[name]

    def fill(self, part: Any) -> Any:
        """Return a part of a scenario with the value in place of each table or key that stands for one."""
        if isinstance(part, list):
            return [self.fill(item) for item in part]
        if not isinstance(part, dict):
            return part
        if part.keys() == {SECRET_TAG}:
            return self[str(part[SECRET_TAG])]
        return {self._fill_key(key): self.fill(item) for key, item in part.items()}

    def _fill_key(self, key: str) -> str:
        return self[key.removeprefix(SECRET_KEY_PREFIX)] if key.startswith(SECRET_KEY_PREFIX) else key


def locate_secret_values(file: Path) -> Path:
    """Return the path of the secrets for a project's file. A run has no copy, only the way to them."""
    folder = file.absolute().parent
    with contextlib.suppress(OSError, ValueError, LookupError, TypeError):  # it is no run with secrets
        way = json.loads((folder / "meta.json").read_bytes())["secrets"]
        return (folder / str(way)).resolve(strict=True)
    # A container has recorded the way between its own folders.
    is_run = folder.parent.name == "runs" and (folder / "meta.json").exists()
    return (folder.parents[1] if is_run else folder) / SECRET_VALUES_FILE


def format_secret_values(values: Mapping[str, str]) -> bytes:
    """Return the content of such a file."""
    return json.dumps(dict(values), indent=1).encode() + b"\n"


def read_secret_values(path: Path) -> dict[str, str]:
    """Return the texts in such a file, or none if it is missing.

    Raises:
        UserError: if it is invalid. The message never quotes a value.
    """
    expected = 'expected JSON such as {"API_KEY": "..."}'
    try:
        values = json.loads(path.read_bytes())
    except FileNotFoundError, NotADirectoryError:
        return {}
    except OSError as error:
        raise UserError(f"{path}: cannot be read ({error.strerror})") from None
    except json.JSONDecodeError as error:
        raise UserError(f"{path}, line {error.lineno}: {error.msg}; {expected}") from None
    except UnicodeError:
        raise UserError(f"{path}: is not UTF-8; {expected}") from None
    if not (isinstance(values, dict) and all(isinstance(value, str) for value in values.values())):
        raise UserError(f"{path}: {expected}, with each value in quotes")
    return values
