"""Find the packages that the user's code imports and the agents' image lacks.

Without this check, the user would learn of them only after the images are built, which takes minutes.
"""

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from importlib import metadata
from pathlib import Path

_AGENT_REQUIREMENTS = Path(__file__).with_name("image") / "requirements-agent.txt"
_PACKAGE_NAME = re.compile(r"[A-Za-z0-9][\w.-]*")
_URL = re.compile(r"[\w+]+://")
_ONLY_FOR_EXTRA = re.compile(r";.*\bextra\b")


def warn_of_missing_packages(imports: Mapping[str, Path], warn: Callable[[str], None]) -> None:
    """Warn of each imported package that is installed here, but is not in the standard image for agents.

    This is no error, because the import may be in code that never runs in a container.

    Args:
        imports: module -> the user's file that imports it.
    """
    for module, _ in list_missing_packages(imports):
        warn(
            f"{imports[module].name} imports {module}, which is not among the packages of the agents' image; "
            "if the run needs it, pass --with-dockerfile"
        )


def list_missing_packages(imports: Collection[str]) -> list[tuple[str, str]]:
    """Return each imported module that the agents' image lacks, with the package that has it here."""
    if not imports:
        return []
    in_image = list_image_packages()
    providers = metadata.packages_distributions()
    missing: dict[str, str] = {}
    for module in sorted(imports):
        if any(other.startswith(f"{module}.") for other in imports):
            continue  # the longer name tells which package of a shared namespace is meant
        top = module.partition(".")[0]
        for package in _find_owners(module, sorted(set(providers.get(top, ())))):
            if normalise_name(package) not in in_image:
                missing.setdefault(package, module if len(providers[top]) > 1 else top)
    return [(module, package) for package, module in missing.items()]


def list_image_packages() -> set[str]:
    """Return the normalised names of the packages in the agents' image."""
    lines = _AGENT_REQUIREMENTS.read_text("utf-8").splitlines()
    packages = _find_dependencies(filter(None, map(read_package_name, lines)))
    return {"vicinal", *packages}


def _find_owners(module: str, packages: list[str]) -> list[str]:
    """Return those packages of a namespace that have files of a module, or else of its nearest parent."""
    if len(packages) < 2 or "." not in module:
        return packages
    path = module.replace(".", "/")
    owners = [
        package
        for package in packages
        if any(file.as_posix().startswith((f"{path}/", f"{path}.")) for file in metadata.files(package) or ())
    ]
    return owners or _find_owners(module.rpartition(".")[0], packages)


def read_package_name(requirement: str) -> str | None:
    """Return a requirement's normalised name, or None for an option of pip or a URL that names none."""
    if _URL.match(requirement):
        requirement = requirement.partition("egg=")[2]
    match = _PACKAGE_NAME.match(requirement)
    return normalise_name(match[0]) if match else None


def _find_dependencies(packages: Iterable[str]) -> list[str]:
    """Return some packages with all that they depend on."""
    found = list(map(normalise_name, packages))
    for package in found:
        for name in filter(None, map(read_package_name, _list_installed_dependencies(package))):
            if name not in found:
                found.append(name)
    return found


def _list_installed_dependencies(package: str) -> list[str]:
    """Return a package's requirements without those of its extras, or none if it is not installed."""
    try:
        requirements = metadata.requires(package) or []
    except metadata.PackageNotFoundError:
        return []
    return [line for line in requirements if not _ONLY_FOR_EXTRA.search(line)]


def normalise_name(package: str) -> str:
    """Return a package's name in the form in which pip compares it."""
    return re.sub(r"[-_.]+", "-", package).lower()
