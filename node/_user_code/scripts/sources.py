"""Find definitions in the source text of a script, or of the cells that a notebook has executed."""

import ast
import functools
import itertools
import linecache
import sys
import warnings
from collections.abc import Iterator, Mapping
from contextlib import suppress
from importlib.util import decode_source
from types import CodeType
from typing import Any, NamedTuple

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_NO_COMMENTS = ("#!", "# %%", "# -*-")  # these lines are meant for a shell or an editor


class Snippet(NamedTuple):
    """A statement or lambda, with the text that it is in.

    Attributes:
        source: the whole text of its file or notebook cell.
        number: the index of that text in ``list_sources``.
    """

    node: Any
    source: str
    number: int

    @property
    def order(self) -> tuple[int, int]:
        return self.number, self.node.lineno

    @property
    def is_definition(self) -> bool:
        """Whether it is a ``def``, ``class`` or ``type`` statement."""
        return hasattr(self.node, "name")

    @property
    def comments(self) -> str:
        """The comment lines directly above."""
        above = map(str.strip, reversed(self.source.split("\n")[: _first_line(self.node) - 1]))
        found = itertools.takewhile(lambda x: x.startswith("#") and not x.startswith(_NO_COMMENTS), above)
        return "".join(f"{line}\n" for line in reversed(list(found)))

    def holds(self, code: CodeType) -> bool:
        """Return whether some code was compiled from within this statement."""
        is_within = _first_line(self.node) <= code.co_firstlineno <= self.node.end_lineno
        return is_within and _read_file(code.co_filename).strip() == self.source.strip()

    def find_assigned(self, name: str) -> ast.expr | None:
        """Return the expression that the statement assigns to a name, if it has one."""
        match self.node:
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)) if len(targets) == len(values):
                pairs = list(zip(targets, values, strict=True))
            case ast.Assign(targets, value):
                pairs = [(target, value) for target in targets]
            case ast.AnnAssign(target, _, ast.expr() as value):
                pairs = [(target, value)]
            case _:
                pairs = []
        return next((value for target, value in pairs if getattr(target, "id", None) == name), None)

    def read_assignment(self, name: str) -> str:
        """Return the text of an assignment, without the other names that it may set."""
        if _list_bound_names(self.node) == [name]:
            return self.read()
        expression = self.find_assigned(name)
        assert expression is not None
        return f"{name} = {ast.unparse(expression)}"

    def read(self, replacements: Mapping[Any, str] | None = None) -> str:
        """Return the unindented text with its comments, and with other text in place of some expressions."""
        node = self.node
        data = self.source.encode()  # columns count bytes
        lines = [0, *itertools.accumulate(len(line) + 1 for line in data.split(b"\n"))]

        def locate(part: Any) -> tuple[int, int]:
            return lines[part.lineno - 1] + part.col_offset, lines[part.end_lineno - 1] + part.end_col_offset

        start, end = locate(node)
        piece = data[start:end]
        for part in sorted(replacements or (), key=locate, reverse=True):
            first, last = locate(part)
            piece = piece[: first - start] + (replacements or {})[part].encode() + piece[last - start :]
        if isinstance(node, ast.Lambda):
            return f"({piece.decode()})" if b"\n" in piece else piece.decode()
        before = data[lines[_first_line(node) - 1] : start]
        after = data[end:].partition(b"\n")[0]
        if before.strip() and not self.is_definition:  # it shares its line with another statement
            before = b""
        text = (before + piece + (after if after.lstrip().startswith(b"#") else b"")).decode()
        return self.comments + change_indentation(text, text[: len(text) - len(text.lstrip())], "")

    def read_import(self, name: str, value: object) -> str | None:
        """Return the part of this statement that imports the object under this name, if it does."""
        match self.node:
            case ast.Import(aliases):
                for alias in aliases:
                    bound = sys.modules.get(alias.name if alias.asname else name, self)
                    if _bound_name(alias) == name and alias.name in sys.modules and bound is value:
                        return f"import {ast.unparse(alias)}"
            case ast.ImportFrom(str(module), aliases, 0):
                for alias in [ast.alias(name)] if aliases[0].name == "*" else aliases:
                    bound = getattr(sys.modules.get(module), alias.name, self)
                    if _bound_name(alias) == name and bound is value:
                        return f"from {module} import {ast.unparse(alias)}"
        return None


def change_indentation(text: str, old: str, new: str) -> str:
    """Return statements with another indentation. Strings of several lines keep their value."""
    tree = parse_source(f"if True:\n{text}" if old else f"\n{text}")  # the text begins in line 2
    docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    kept: set[int] = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant | ast.JoinedStr) and node not in docstrings:
            kept.update(range(node.lineno + 1, (node.end_lineno or 0) + 1))
    lines = enumerate(text.split("\n"), start=2)
    return "\n".join(line if k in kept or not line else new + line.removeprefix(old) for k, line in lines)


def list_bindings(name: str, scope: Mapping[str, Any]) -> list[Snippet]:
    """Return the statements outside functions that may have given a global its value, the latest first."""
    return [
        Snippet(node, source, number)
        for number, source in reversed(list(enumerate(list_sources(scope))))
        for node, names in reversed(_index_statements(source))
        if name in names or "*" in names
    ]


def list_assigned_attributes(name: str, scope: Mapping[str, Any]) -> list[str]:
    """Return the attributes of a global that any statement sets."""
    nodes = (node for source in list_sources(scope) for node in list_nodes(source))
    targets = (node for node in nodes if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store))
    return list(dict.fromkeys(node.attr for node in targets if getattr(node.value, "id", None) == name))


def list_names_in_targets(scope: Mapping[str, Any]) -> set[str]:
    """Return the names in each attribute or entry that is set, as in ``settings.RATES["a"] = 1``."""
    names: set[str] = set()
    for node in (node for source in list_sources(scope) for node in list_nodes(source)):
        if not (isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store)):
            continue
        part: ast.expr = node
        while isinstance(part, ast.Attribute | ast.Subscript):
            if isinstance(part, ast.Attribute):
                names.add(part.attr)
            part = part.value
        if isinstance(part, ast.Name):
            names.add(part.id)
    return names


def find_function(code: CodeType, scope: Mapping[str, Any]) -> Snippet | None:
    """Return the ``def`` or lambda from which some code was compiled, or None if its text is unknown."""
    source = _read_file(code.co_filename)
    found = None
    for node in _index_functions(source).get((code.co_name, code.co_firstlineno), ()):
        if not isinstance(node, ast.Lambda) or _is_body_of(node.body, code):
            found = node  # an inner lambda comes after the outer one
    if found is None:
        return None
    numbers = (k for k, text in enumerate(list_sources(scope)) if text.strip() == source.strip())
    return Snippet(found, source, max(numbers, default=0))


def _is_body_of(body: Any, code: CodeType) -> bool:
    first = body.lineno, body.col_offset
    last = body.end_lineno, body.end_col_offset
    # The instructions that the compiler adds have no position.
    spans = [((line, start), (end_line, end)) for line, end_line, start, end in code.co_positions() if end]
    return any(first <= start and end <= last for start, end in spans)


def list_sources(scope: Mapping[str, Any]) -> list[str]:
    """Return the text of a module's file, and the cells of IPython's history with their magics translated."""
    files = [_read_file(scope["__file__"])] if scope.get("__file__") else []
    return [*files, *scope.get("_ih", ())]


def decode_python_files(files: Mapping[str, bytes]) -> Iterator[str]:
    """Yield the text of each module among these files. One that Python could not import has none."""
    for name, content in files.items():
        if name.endswith(".py"):
            with suppress(SyntaxError, UnicodeDecodeError):
                yield decode_source(content)


def list_nodes(source: str) -> Iterator[ast.AST]:
    """Yield every part of a file or cell."""
    return ast.walk(parse_source(source))


def _read_file(file: str) -> str:
    linecache.checkcache(file)
    return "".join(linecache.getlines(file))


@functools.lru_cache(1024)
def parse_source(source: str) -> ast.Module:
    """Return the syntax tree of a file or cell, which is empty if the text is invalid."""
    try:
        with warnings.catch_warnings(action="ignore"):  # Python has shown these warnings already
            return ast.parse(source)
    except SyntaxError, ValueError:  # a cell that failed
        return ast.Module([], [])


@functools.lru_cache(1024)
def _index_statements(source: str) -> list[tuple[ast.AST, list[str]]]:
    return [(node, _list_bound_names(node)) for node in _list_statements(parse_source(source))]


@functools.lru_cache(1024)
def _index_functions(source: str) -> dict[tuple[str, int], list[Any]]:
    """Return the functions in a text by name and first line, which are what a code object records."""
    functions: dict[tuple[str, int], list[Any]] = {}
    for node in list_nodes(source):
        if isinstance(node, (*_FUNCTIONS, ast.Lambda)):
            functions.setdefault((getattr(node, "name", "<lambda>"), _first_line(node)), []).append(node)
    return functions


def _list_statements(tree: ast.AST) -> Iterator[ast.AST]:
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.stmt):
            yield node
        if not isinstance(node, (ast.expr, ast.ClassDef, *_FUNCTIONS)):
            yield from _list_statements(node)


def _list_bound_names(node: Any) -> list[str]:
    if isinstance(node, ast.Import | ast.ImportFrom):
        return list(map(_bound_name, node.names))
    if isinstance(node, ast.Assign | ast.AnnAssign):
        return [x.id for x in ast.walk(node) if isinstance(x, ast.Name) and isinstance(x.ctx, ast.Store)]
    name = getattr(node, "name", "")
    return [getattr(name, "id", name)]  # a ``type`` statement has a node for its name


def _bound_name(alias: ast.alias) -> str:
    return alias.asname or alias.name.partition(".")[0]


def _first_line(node: Any) -> int:
    return int(min(part.lineno for part in (node, *getattr(node, "decorator_list", ()))))
