"""Respect the Compose files and the settings that the user has in a project's folder."""

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal._base.spelling import choose_spelling, spell_option
from vicinal._deploy.project_writer import read_variable

if TYPE_CHECKING:
    from pathlib import Path

# Compose reads these files only if there is no compose.yaml.
_HIDDEN_FILES = ("compose.yml", "docker-compose.yaml", "docker-compose.yml")
# Rootless Docker needs this user. vicinal never chooses it, so it can only be the user's choice.
_ROOTLESS_USER = "0:0"


def choose_variables(
    out: Path, user: str | None, run: str | None, broker_image: str | None
) -> dict[str, str | None]:
    """Return the variables to set in ``.env``, with None for those to remove."""
    variables = {"VICINAL_USER": user, "VICINAL_RUN": run, "VICINAL_BROKER_IMAGE": broker_image}
    if read_variable(out / ".env", "VICINAL_USER") == _ROOTLESS_USER:
        del variables["VICINAL_USER"]
    return variables


def list_notices(out: Path, variables: Mapping[str, str | None]) -> list[str]:
    """Say what writing the project with these variables does to the user's settings. Call it beforehand."""
    return [*_list_lost_values(out / ".env", variables), *_list_other_projects(out)]


def _list_lost_values(env: Path, variables: Mapping[str, str | None]) -> list[str]:
    notices = []
    image = read_variable(env, "VICINAL_BROKER_IMAGE")
    if image and variables["VICINAL_BROKER_IMAGE"] is None:
        remedy = choose_spelling(command=f"pass --broker-image {image}", python="write that line again")
        notices.append(f"{env}: removed VICINAL_BROKER_IMAGE={image}; to keep it, {remedy}")
    user = read_variable(env, "VICINAL_USER")
    new_user = variables.get("VICINAL_USER", user)
    if user and new_user is None:
        notices.append(f"{env}: removed VICINAL_USER={user}, which a self-contained project does not use")
    elif user and new_user != user:
        notices.append(f"{env}: replaced VICINAL_USER={user} by {new_user}, the owner of the new secrets")
    return notices


def _list_other_projects(out: Path) -> list[str]:
    selected = os.environ.get("COMPOSE_FILE") or read_variable(out / ".env", "COMPOSE_FILE")
    if not selected:
        return [
            f"{out / name}: `docker compose` now reads the generated compose.yaml instead; pass it "
            f"`--file {name}`, or give vicinal's project a folder of its own with {spell_option('out')}"
            for name in _HIDDEN_FILES
            if (out / name).is_file()
        ]
    if (out / "compose.yaml").resolve() in [(out / name).resolve() for name in selected.split(os.pathsep)]:
        return []
    return [f"COMPOSE_FILE={selected}: play.sh refuses to start unless this extends {out / 'compose.yaml'}"]
