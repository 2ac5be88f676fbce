"""Lead links to a key, command or Python name of the generated reference.

The generated pages exist only in the built site. A page therefore links to the source file that defines the
subject, which works in a checkout, and names the subject in the link's title:

    [the keys of a link](../../topologies/faults.py "reference: [[faults.link]]")

The build replaces the file by the subject's place in the reference. These subjects exist:

    [faults]                a table of the scenario file, or another heading of that page: a time series
    [faults] loss           a key of a table
    [topology] ring         a variant of a table; others are [topology] with file, [environment] own
    [topology] ring agents  a key of a variant
    vicinal sweep           a command
    vicinal sweep --seeds   an option, which leads to its command
    vicinal.Result.plot     a Python name
    results proportional    the attributes of a mechanism's result, by the first name in their heading
    scenario                a whole page, by the name of its file

To fill in or correct the files, write ``.`` for each, and run this module with the pages as arguments.
"""

import inspect
import os
import pkgutil
import posixpath
import re
import sys
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import api
import commands
import result_attributes
import scenario_keys
from sources import ROOT

_LINK = re.compile(r'\]\((?P<file>[^)\s]*)\s+"reference: (?P<subject>[^"]+)"\)')
_COMMAND_LINE = "vicinal/_cli/entry_point.py"
# The file that stands for each whole page in a checkout.
_PAGE_SOURCES = {
    "scenario": "topologies/model.py",
    "commands": _COMMAND_LINE,
    "results": "docs/generate/result_attributes.py",
    "sizes": "docs/generate/size_limits.txt",
    **{Path(page).stem: "docs/generate/api.py" for page in api.PAGES},
}


@dataclass(frozen=True)
class Target:
    """Where a link to the reference leads.

    Attributes:
        source: the file of the checkout that defines the subject.
        address: the page and anchor in the site; None for a Python name, which mkdocstrings locates.
    """

    source: str
    address: str | None


def locate(subject: str) -> Target:
    """Return the target of a link's subject.

    Raises:
        ValueError: if the reference has no such subject.
    """
    if subject in _list_targets():
        return _list_targets()[subject]
    if re.fullmatch(r"vicinal(\.\w+)+", subject):
        try:
            return Target(_find_definition(subject), None)
        except (ImportError, AttributeError) as error:
            raise ValueError(f"link to {subject}: {error}") from error
    raise ValueError(f"link to {subject!r}, which is no table, key, command or page of the reference")


def link_to_site(markdown: str, page: str) -> str:
    """Point the links of a page, given by its path in the site, to the generated reference."""

    def replace(link: re.Match[str]) -> str:
        address = locate(link["subject"]).address
        if address is None:
            return f"][{link['subject']}]"
        return f"]({posixpath.relpath(address, posixpath.dirname(page) or '.')})"

    return _LINK.sub(replace, markdown)


def link_to_sources(markdown: str, page: Path) -> str:
    """Point the links of a page of the checkout to the files that define their subjects."""

    def replace(link: re.Match[str]) -> str:
        source = Path(os.path.relpath(ROOT / locate(link["subject"]).source, page.parent))
        return f']({source.as_posix()} "reference: {link["subject"]}")'

    return _LINK.sub(replace, markdown)


@cache
def _list_targets() -> dict[str, Target]:
    """Return the targets of all subjects other than Python names."""
    from vicinal._cli import entry_point

    targets = {name: Target(source, f"reference/{name}.md") for name, source in _PAGE_SOURCES.items()}
    for subject, anchor, model in scenario_keys.list_subjects():
        targets.setdefault(subject, Target(_locate_file(model), f"reference/scenario.md#{anchor}"))
    for anchor, (_, mechanism) in result_attributes.list_sections().items():
        judge = pkgutil.resolve_name(mechanism._judges[0]) if mechanism._judges else type(mechanism).judge
        targets[f"results {anchor}"] = Target(
            _locate_file(inspect.unwrap(judge)), f"{result_attributes.PATH}#{anchor}"
        )
    for name, parser in commands.parsers(entry_point._build_parser()):
        if name:
            target = Target(_COMMAND_LINE, f"reference/commands.md#vicinal-{name.replace(' ', '-')}")
            targets[f"vicinal {name}"] = target
            targets |= {f"vicinal {name} {option}": target for option in parser._option_string_actions}
    return targets


def _find_definition(name: str) -> str:
    """Return the file that defines a Python name. An attribute or a constant counts as part of its owner."""
    owner_name, _, member = name.rpartition(".")
    owner = pkgutil.resolve_name(owner_name)
    if member in getattr(owner, "__annotations__", ()) and inspect.isclass(owner):
        return _locate_file(owner)
    definition = inspect.unwrap(pkgutil.resolve_name(name))
    has_source = inspect.ismodule(definition) or inspect.isclass(definition) or inspect.isfunction(definition)
    return _locate_file(definition if has_source else owner)


def _locate_file(definition: Any) -> str:
    return Path(inspect.getfile(definition)).resolve().relative_to(ROOT.resolve()).as_posix()


if __name__ == "__main__":
    for path in map(Path, sys.argv[1:]):
        path.write_text(link_to_sources(path.read_text("utf-8"), path.resolve()), "utf-8")
