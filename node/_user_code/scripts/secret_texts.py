"""Keep possible secrets out of the files that ``vicinal.compose`` writes for containers.

A script's variable may hold an API key, which would be written into a module that people share. A key cannot
be told from a town's name. So a string is *held back*, that is, moved to the project's file of secrets, if it
is long or is the value of an environment variable. It stays if it is in the source as a literal or a name,
names a node, or belongs to a variable that the user has declared public.
"""

import ast
import itertools
import os
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal.node._user_code.scripts.sources import decode_python_files, list_nodes
from vicinal.node.secret_values import (
    SECRET_VALUES_FILE,
    SecretValues,
    format_secret_values,
    locate_secret_values,
    read_secret_values,
)

if TYPE_CHECKING:
    from vicinal.node._user_code.modules.bundle import UserCodeBundle

_MIN_SECRET_CHARACTERS = 8  # most computed names are shorter
# Shells and CI set variables such as SHLVL=1 and COLUMNS=80, which a computed label may equal by chance.
_MIN_ENVIRONMENT_CHARACTERS = 3


class SecretTexts:
    """The strings that one project holds back. Every string that is written must go through ``hold_back``.

    Args:
        public: the variables whose strings may be written. A name covers its parts, so ``rules`` covers
            ``rules.town``.
    Attributes:
        values: the texts, by the name under which the project reads them.
        variables: the variables in which they were found.
    """

    def __init__(self, public: Iterable[str] = ()) -> None:
        self.values: dict[str, str] = {}
        self.variables: dict[str, None] = {}
        self._public_prefixes = tuple(f"{name}." for name in public)
        self._public_texts: set[str | bytes] = {part for x in self._public_prefixes for part in x.split(".")}
        self._sources: set[str] = set()
        self._names: dict[str, str] = {}
        self._environment = _list_environment_texts()

    def allow_literals(self, sources: Iterable[str]) -> None:
        """Count the literals in some Python code as public, and the names in it that may become keys."""
        for source in set(sources) - self._sources:
            self._sources.add(source)
            self.allow([*map(_read_spelled_value, list_nodes(source))])

    def allow(self, value: object) -> None:
        """Count the texts in a value as public, such as the names of nodes."""
        self._public_texts.update(_list_texts(value))

    def keep(self, values: Mapping[str, str]) -> None:
        """Take over what an earlier project has held back, because its code still reads those names."""
        self.values |= values
        self.variables |= dict.fromkeys(values)

    def hold_back(self, text: str | bytes, variable: str) -> str | None:
        """Return the name under which the project reads a secret string, or None if it may be written.

        Bytes are stored as a string, decoded as Latin-1.
        """
        may_be_secret = len(text) >= _MIN_SECRET_CHARACTERS or text in self._environment
        if not may_be_secret or text in self._public_texts:
            return None
        if f"{variable}.".startswith(self._public_prefixes):
            return None
        self.variables[variable] = None
        text = text.decode("latin-1") if isinstance(text, bytes) else text
        if text not in self._names:
            numbered = (f"{variable} {k}" for k in itertools.count(len(self.values) + 1))
            name = next(x for x in itertools.chain([variable], numbered) if x not in self.values)
            self._names[text] = name
            self.values[name] = text
        return self._names[text]


def _list_environment_texts() -> set[str | bytes]:
    """Return the values of the environment variables, as a program may have read them."""
    values = {*os.environ.values(), *map(str.strip, os.environ.values())}
    texts = {value for value in values if len(value) >= _MIN_ENVIRONMENT_CHARACTERS}
    return {*texts, *map(os.fsencode, texts)}


def _read_spelled_value(node: ast.AST) -> object:
    """Return a literal's value, or a name such as ``rate`` in ``dict(rate=1)`` or in a dataclass."""
    match node:
        case ast.Constant(value):
            return value
        case ast.keyword(arg=name) | ast.Attribute(attr=name) | ast.AnnAssign(target=ast.Name(name)):
            return name
    return None


def _list_texts(value: object) -> Iterator[str | bytes]:
    if isinstance(value, str | bytes):
        yield value
    elif isinstance(value, Mapping | list | tuple | frozenset):
        for part in value.items() if isinstance(value, Mapping) else value:
            yield from _list_texts(part)


def read_code_with_secrets(bundle: UserCodeBundle) -> dict[str, bytes]:
    """Return the files for a container or worker: the user's modules and data, and the secrets they read."""
    files = bundle.copied_files
    if secrets := read_secrets_of_code(bundle):
        files[SECRET_VALUES_FILE] = format_secret_values(secrets)
    return files


def read_secrets_of_code(bundle: UserCodeBundle) -> dict[str, str]:
    """Return the secrets that some code names, if ``vicinal.compose`` has written it for a project.

    Every container gets these. The file's other secrets are left out, since they may be private inputs.
    """
    if (reader := bundle.full_imports.get(SecretValues.__module__)) is None:
        return {}
    nodes = (node for code in decode_python_files(bundle.contents) for node in list_nodes(code))
    literals = {node.value for node in nodes if isinstance(node, ast.Constant)}
    values = read_secret_values(locate_secret_values(reader))
    return {name: value for name, value in values.items() if name in literals}
