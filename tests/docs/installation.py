"""Work out which packages a reader of the manual has, and which of those installed here they lack."""

import functools
import re
import shlex
import tomllib
from importlib import metadata

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.docs.blocks import DOCS, ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
_DEMO_EXTRAS = re.search(r"DEMO_EXTRAS := (.*)", (ROOT / "Makefile").read_text("utf-8"))[1]
_PIP_COMMAND = re.compile(r"(?m)(?:^|`)pip install ([^`\n]+)")
# "the extra `a`", "the extras `a` and `b`", or the same with "extra" as a link.
_NAMED_EXTRAS = re.compile(r"\bextras?(?:\]\(\S+\))?\s+`(\w+)`(?:\s+and\s+`(\w+)`)?")


def list_told_requirements(text: str) -> list[str]:
    """Return what the reader of this text has passed to ``pip install``, with ``.`` for vicinal.

    That is what the text names. Unless it has its own command for vicinal, the reader began with the first
    command of docs/install.md.
    """
    commands = _PIP_COMMAND.findall(text)
    if not any(".[" in command for command in commands):
        commands.append(_PIP_COMMAND.search((DOCS / "install.md").read_text("utf-8"))[1])
    words = [word for command in commands for word in shlex.split(command)]
    # The other rows of docs/install.md install the same from a wheel or a URL.
    told = {word for word in words if not word.startswith(("-", "./", "vicinal["))}
    told.update(f".[{extra}]" for extras in _NAMED_EXTRAS.findall(text) for extra in extras if extra)
    if re.search(r"(?m)^ *make demo\b", text):
        told.add(f".[{_DEMO_EXTRAS}]")
    return sorted(told)


def list_distributions(requirements: list[str]) -> set[str]:
    """Return the names of the distributions that pip would install for these requirements."""
    waiting = [Requirement(re.sub(r"^\.", "vicinal", text)) for text in requirements]
    seen = set()
    while waiting:
        wanted = waiting.pop()
        name = canonicalize_name(wanted.name)
        for extra in {"", *wanted.extras}:
            if (name, extra) not in seen:
                seen.add((name, extra))
                waiting += _list_dependencies(name, extra)
    return {name for name, _ in seen}


@functools.cache
def _list_dependencies(name: str, extra: str) -> list[Requirement]:
    if name == "vicinal":  # the metadata of an editable installation may be out of date
        texts = PROJECT["optional-dependencies"][extra] if extra else PROJECT["dependencies"]
    else:
        texts = next((found.requires or [] for found in metadata.distributions(name=name)), [])
    requirements = map(Requirement, texts)
    return [one for one in requirements if one.marker is None or one.marker.evaluate({"extra": extra})]


def describe_hidden_packages(requirements: list[str]) -> dict[str, str]:
    """Return the variables with which hiding/sitecustomize.py hides all that these requirements lack."""
    present = list_distributions(requirements) | {"pip"}
    providers = _map_modules_to_distributions()
    absent = {
        name for names in providers.values() for name in names if canonicalize_name(name) not in present
    }
    modules = [module for module, names in providers.items() if absent.issuperset(names)]
    # Some wheels have a stray folder with the name of one of the checkout's.
    modules = [module for module in modules if not (ROOT / module).exists()]
    return {"HIDDEN_MODULES": " ".join(modules), "HIDDEN_DISTRIBUTIONS": " ".join(absent)}


_map_modules_to_distributions = functools.cache(metadata.packages_distributions)
