"""Choose the requirements that give a project's images the packages which are installed here."""

import json
import sys
from collections.abc import Iterator, Sequence
from importlib import metadata
from typing import Any
from urllib.parse import parse_qs, urlsplit

from vicinal._base.spelling import choose_spelling
from vicinal._deploy.compose.missing_packages import (
    find_dependencies,
    list_image_packages,
    list_missing_packages,
    normalise_name,
    read_package_name,
)
from vicinal.errors import UserError


def pin_packages(imports: Sequence[str], stated: Sequence[str]) -> list[str]:
    """Return the user's requirements, and one for each other package that these imports need.

    A package that was installed from a URL is never left to an index, where its name may be someone else's.
    That also holds for one that such a package depends on. What a package of an index needs is on that index.

    Raises:
        UserError: if a build could not fetch or install such a package.
    """
    imported = [package for _, package in list_missing_packages(imports, "")]
    from_urls = list(filter(_read_origin, imported))
    replaced = [package for package in from_urls if _is_stated(package, stated)]
    # pip refuses a second URL for a package, so one that a dependent gives stands alone.
    _, with_url = find_dependencies([package for package in from_urls if package not in replaced])
    settled = list_image_packages() | with_url
    pins = []
    for package in imported:
        if normalise_name(package) not in settled and not _is_stated(package, stated):
            settled.add(normalise_name(package))
            # PyPI has no local versions such as 2.5.0+cpu.
            pins.append(_pin_origin(package) or f"{package}=={metadata.version(package).partition('+')[0]}")
    needed, with_url = find_dependencies(from_urls)
    unsettled = [package for package in needed if package not in settled | with_url]
    further = [_pin_origin(package) for package in unsettled if not _is_stated(package, stated)]
    return [*pins, *filter(None, further), *stated]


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
    distribution = next(iter(metadata.distributions(name=package)), None)
    if distribution is None or (text := distribution.read_text("direct_url.json")) is None:
        return None
    if (distribution.read_text("INSTALLER") or "").strip() == "conda":  # it names the folder of its build
        return None
    return dict(json.loads(text))


def _pin_origin(package: str) -> str | None:
    """Return a requirement with the URL from which a package was installed, or None if it has none."""
    if (origin := _read_origin(package)) is None:
        return None
    parts = urlsplit(origin["url"])
    url = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{parts.path}"
    if parts.scheme not in ("https", "http") or parts.query:  # a query may hold a token
        remedy = choose_spelling(
            command=f'give --requirements a file with the line "{package} @ https://...", or "{package}"',
            python=f'pass requirements=["{package} @ https://..."], or ["{package}"]',
        )
        raise UserError(
            f"{package} was installed from {url}, which the build of the images cannot fetch, and on PyPI "
            f"that name may be someone else's; {remedy} if the package on PyPI is the right one, or put its "
            "modules beside your script"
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
