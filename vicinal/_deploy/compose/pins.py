"""Choose how a project's images get the packages that are installed here: as copies, or by requirements."""

import json
import re
import sys
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qs, urlsplit

from vicinal._base.spelling import choose_spelling
from vicinal._deploy.compose.installed_wheel import can_be_copied, is_editable
from vicinal._deploy.compose.missing_packages import (
    list_image_packages,
    list_missing_packages,
    normalise_name,
    read_package_name,
)
from vicinal.errors import UserError

if TYPE_CHECKING:
    from packaging.requirements import Requirement

_IMAGE_PINS = Path(__file__).with_name("image") / "constraints.txt"
_IMAGE_PLATFORM = {"sys_platform": "linux", "platform_system": "Linux", "os_name": "posix"}


@dataclass(frozen=True, slots=True)
class ImagePackages:
    """What the images get in addition to their own packages.

    Attributes:
        copies: the pure packages, which are copied from their installed files.
        requirements: a pin for each other package, and then the user's own lines.
    """

    copies: list[metadata.Distribution]
    requirements: list[str]


def choose_packages(imports: Sequence[str], stated: Sequence[str]) -> ImagePackages:
    """Return the packages that these imports need, and all that those require. ``stated`` replaces any.

    What a package from an index requires is on that index, so pip finds it there.

    Raises:
        UserError: if a package can neither be copied, nor be fetched by a build.
    """
    if not (missing := list_missing_packages(imports)):
        return ImagePackages([], [*stated])
    from packaging.requirements import Requirement  # the agents' image lacks it

    in_image = list_image_packages()
    copies: dict[str, metadata.Distribution] = {}
    pins: dict[str, str] = {}
    given_by_url: set[str] = set()
    needs = [Requirement(package) for _, package in missing]
    for need in needs:  # the list grows
        name = normalise_name(need.name)
        if (installed := _find_installed(name)) is None:
            if need.marker is not None and not need.marker.evaluate() and not _is_stated(name, stated):
                pins[name] = f"{need.name}{need.specifier}"  # only Linux needs it
            continue
        is_stated = _is_stated(name, stated)
        further = _list_needs(installed, need.extras, only_extras=name in in_image)
        if name in in_image:
            if not is_stated and not _fits_image(need):
                pins[name] = _pin_by_name(installed)
        elif not is_stated and can_be_copied(installed):
            copies[name] = installed
        elif (origin := _read_origin(name)) is None:
            further = []
            if not is_stated:
                pins[name] = _pin_by_name(installed, need.extras)
        elif not is_stated:
            if is_editable(installed):
                raise _refuse_editable(installed.name)
            pins[name] = _pin_origin(installed.name, origin)
            given_by_url.update(normalise_name(x.name) for x in further if x.url)
        needs += [x for x in further if x not in needs]
    # pip refuses a second URL for a package, so one that a dependent gives stands alone.
    kept = [pin for name, pin in pins.items() if name not in given_by_url]
    return ImagePackages(list(copies.values()), [*kept, *stated])


def _find_installed(package: str) -> metadata.Distribution | None:
    return next(iter(metadata.distributions(name=package)), None)


def _list_needs(
    installed: metadata.Distribution, extras: set[str], *, only_extras: bool
) -> list[Requirement]:
    """Return what a package with these extras requires in an image, or only what the extras add."""
    from packaging.requirements import Requirement

    def applies(need: Requirement, extra: str) -> bool:
        return need.marker is None or need.marker.evaluate({**_IMAGE_PLATFORM, "extra": extra})

    needs = list(map(Requirement, installed.requires or ()))
    basic = [need for need in needs if applies(need, "")]
    added = [need for need in needs if need not in basic and any(applies(need, x) for x in extras)]
    for need in added:
        need.marker = None  # it has been evaluated, with its extra
    return added if only_extras else basic + added


def _fits_image(need: Requirement) -> bool:
    """Return whether the image's version of one of its own packages meets a requirement."""
    pins = re.findall(r"^([\w.-]+)==([^\s;]+)", _IMAGE_PINS.read_text("utf-8"), re.MULTILINE)
    return all(x in need.specifier for name, x in pins if normalise_name(name) == normalise_name(need.name))


def _pin_by_name(installed: metadata.Distribution, extras: Collection[str] = ()) -> str:
    listed = f"[{','.join(sorted(extras))}]" if extras else ""
    # PyPI has no local versions such as 2.5.0+cpu.
    return f"{installed.name}{listed}=={installed.version.partition('+')[0]}"


def _refuse_editable(package: str) -> UserError:
    remedy = choose_spelling(
        command=f'give --requirements a file with the line "{package}"',
        python=f'pass requirements=["{package}"]',
    )
    return UserError(
        f"{package} is editable, and only its build can tell which files in its folder belong to it. Install "
        f"it without -e, so that it can be copied, or {remedy} if the package on PyPI is the right one"
    )


def _is_stated(package: str, stated: Sequence[str]) -> bool:
    """Return whether a requirement of the user's names a package, or is a revision of its repository."""
    if normalise_name(package) in map(read_package_name, stated):
        return True
    if (origin := _read_origin(package)) is None:
        return False
    source = f"{origin['url']}#subdirectory={origin.get('subdirectory', '')}"
    return any(
        _locate_source(line) == _locate_source(source) for line in stated if not read_package_name(line)
    )


def _locate_source(url: str) -> tuple[str | None, str, list[str] | None]:
    """Return the host, the path and the subdirectory in a URL, without its login and its revision."""
    parts = urlsplit(url)
    path = parts.path.partition("@")[0].removesuffix(".git")
    return parts.hostname, path, parse_qs(parts.fragment).get("subdirectory")


def _read_origin(package: str) -> dict[str, Any] | None:
    """Return the record of the URL from which a package was installed, or None if it is from an index."""
    distribution = _find_installed(package)
    if distribution is None or (text := distribution.read_text("direct_url.json")) is None:
        return None
    if (distribution.read_text("INSTALLER") or "").strip() == "conda":  # it names the folder of its build
        return None
    return dict(json.loads(text))


def _pin_origin(package: str, origin: dict[str, Any]) -> str:
    """Return a requirement with the URL from which a package was installed."""
    parts = urlsplit(origin["url"])
    url = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}"
    if parts.scheme not in ("https", "http") or parts.query:  # a query may hold a token
        remedy = choose_spelling(
            command=f'give --requirements a file with the line "{package} @ https://...", or "{package}"',
            python=f'pass requirements=["{package} @ https://..."], or ["{package}"]',
        )
        raise UserError(
            f"{package} is compiled, so it cannot be copied. It was installed from {url}, which the build of "
            f"the images cannot fetch, and on PyPI that name may be someone else's; {remedy} if the package "
            "on PyPI is the right one"
        )
    platform = parts.path.removesuffix(".whl").rpartition("-")[2]
    if parts.path.endswith(".whl") and platform.startswith(("macosx", "win")):
        raise UserError(
            f"{package} was installed from a wheel for the platform {platform}, but the images run Linux; "
            f'pass requirements=["{package} @ https://..."] with the address of a wheel for Linux'
        )
    if repository := origin.get("vcs_info"):
        url = f"{repository['vcs']}+{url}@{repository['commit_id']}"
    if subdirectory := origin.get("subdirectory"):
        url += f"#subdirectory={subdirectory}"
    return f"{package} @ {url}"


def describe_pins(pins: Sequence[str]) -> Iterator[str]:
    """Say where the images get these requirements from. No URL is quoted, since it may hold a password."""
    if by_name := [pin for pin in pins if "://" not in pin and read_package_name(pin)]:
        yield f"the images install {', '.join(by_name)} from PyPI"
    if by_url := [name for pin in pins if "://" in pin and (name := read_package_name(pin))]:
        yield f"the images install {', '.join(by_url)} from the address in requirements.txt"
    if any("://" in pin and not read_package_name(pin) and not pin.startswith("-") for pin in pins):
        yield "the images install what requirements.txt gives by its address alone"
    yield from describe_git_need(pins)


def describe_replaced_forks(pins: Sequence[str]) -> Iterator[str]:
    """Name each package that was installed from a URL here, while the images have the one from PyPI."""
    for package in sorted(list_image_packages() - {"vicinal"}):
        if _read_origin(package) and not _is_stated(package, pins):
            yield (
                f"{package} was installed from a URL or a file here, but the images get it from PyPI; to "
                f'give them yours, pass requirements=["{package} @ https://..."]'
            )


def describe_git_need(pins: Sequence[str]) -> Iterator[str]:
    """Yield a sentence if these requirements need git, which the default base image lacks."""
    if any("git+" in pin for pin in pins):
        image = f"python:{sys.version_info.major}.{sys.version_info.minor}"
        yield f"The build needs git, so put the line VICINAL_PYTHON_IMAGE={image} into the project's .env."
