"""Test that every exception under ``Raises:`` in a docstring exists."""

import ast
import builtins
import pkgutil
import re
import textwrap
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PACKAGES = ("broker", "node", "topologies", "vicinal")
# The heading, and the lines that are indented below it.
RAISES_SECTION = re.compile(r"^( *)Raises:\n((?:\1 +\S.*\n?)+)", re.MULTILINE)
CLASS_STATEMENT = re.compile(r"^ *class (\w+)\(", re.MULTILINE)


def list_documented_exceptions(source):
    """Return the names before the colon of each entry of each ``Raises:`` section."""
    names = []
    for _, section in RAISES_SECTION.findall(source):
        entries = [line for line in textwrap.dedent(section).splitlines() if not line.startswith(" ")]
        for entry in entries:
            names += entry.partition(":")[0].split(", ")
    return names


def find_named_object(name, source):
    """Return the object that a full path, or a name that ``source`` imports, refers to."""
    if "." in name:
        return pkgutil.resolve_name(name)
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom) and name in (alias.name for alias in node.names):
            return pkgutil.resolve_name(f"{node.module}:{name}")
    return None


def exception_exists(name, source, own_classes):
    if name in own_classes:
        return True
    try:
        target = getattr(builtins, name, None) or find_named_object(name, source)
    except ImportError, AttributeError, ValueError:
        return False
    return isinstance(target, type) and issubclass(target, BaseException)


def find_unknown_exceptions(source, own_classes):
    names = list_documented_exceptions(source)
    return [name for name in names if not exception_exists(name, source, own_classes)]


def test_every_documented_exception_exists():
    sources = {path: path.read_text("utf-8") for name in PACKAGES for path in (ROOT / name).rglob("*.py")}
    own_classes = {name for source in sources.values() for name in CLASS_STATEMENT.findall(source)}
    assert any(map(list_documented_exceptions, sources.values()))
    unknown = [
        f"{path.relative_to(ROOT)}: {name}"
        for path, source in sources.items()
        for name in find_unknown_exceptions(source, own_classes)
    ]
    assert unknown == []


@pytest.mark.parametrize(
    ("names", "unknown"),
    [
        ("ValueError, Stalled, JSONDecodeError, json.JSONDecodeError", []),
        ("OSError, TooFew", ["TooFew"]),
        ("json.DecodeError", ["json.DecodeError"]),
        ("dict", ["dict"]),
    ],
)
def test_an_unknown_exception_is_found(names, unknown):
    source = f'''
from json import JSONDecodeError

def read():
    """Read a file.

    Raises:
        KeyError: if a key is missing. A second line of the
            entry: is no name.
        {names}: otherwise.

    Note:
        Nothing: here is an exception.
    """
'''
    assert find_unknown_exceptions(source, {"Stalled"}) == unknown
