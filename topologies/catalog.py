"""List the example scenarios that ship with vicinal, and find a scenario by name or path."""

import tomllib
from pathlib import Path

from vicinal.interface.errors import ScenarioError
from vicinal.interface.suggestions import closest_name

SCENARIO_FOLDER = Path(__file__).parent


def bundled() -> list[tuple[str, str, Path]]:
    """Return (name, title, path) for each example scenario that ships with vicinal, sorted by name."""
    return [
        (path.stem, str(tomllib.loads(path.read_text("utf-8")).get("title", "")), path)
        for path in sorted(SCENARIO_FOLDER.glob("*.toml"))
    ]


def find(source: str | Path) -> Path:
    """Return the path of a scenario file.

    Args:
        source: a path, or the name of a bundled scenario. An existing file takes precedence.

    Raises:
        ScenarioError: if neither exists. The message suggests the closest file or bundled name.
    """
    path = Path(source)
    try:
        if path.is_file():
            return path
        bundled_path = SCENARIO_FOLDER / f"{source}.toml"
        if path.name == str(source) and bundled_path.is_file():
            return bundled_path
    except OSError as error:  # for example, the name is too long or the folder is inaccessible
        raise ScenarioError(
            f"{source}: {error.strerror}; expected a TOML file or a bundled scenario"
        ) from None
    closest_bundled = closest_name(path.stem, [other.stem for other in SCENARIO_FOLDER.glob("*.toml")])
    hint = f"did you mean the bundled scenario {closest_bundled!r}? " if closest_bundled is not None else ""
    closest_file = closest_name(path.stem, [other.stem for other in path.parent.glob("*.toml")])
    if closest_file is not None and (
        closest_bundled is None or closest_name(path.stem, [closest_file, closest_bundled]) == closest_file
    ):
        hint = f"did you mean {path.parent / closest_file}.toml? "
    reason = "is a folder" if path.is_dir() else "no such file or bundled scenario"
    raise ScenarioError(
        f"{source}: {reason}; {hint}expected a TOML file or a name that `vicinal scenarios` lists"
    )
