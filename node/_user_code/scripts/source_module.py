"""Write the functions and classes of a script or notebook as a module that people can read and edit.

Containers need the agents' code as files. The script itself will not do, because importing it would run it.
So only the definitions and values that the agents need are written.

The live objects decide what the module holds, and the source text only how it is written. That text may be
out of date, so ``fresh_import.py`` must compare the result with the live objects.
"""

import __future__

import ast
import builtins
import copy
import inspect
import itertools
import re
import sys
from collections.abc import Iterable, Mapping
from types import FunctionType, ModuleType
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAliasType

import vicinal
from vicinal.errors import UserError
from vicinal.node._user_code.given_code import get_given_objects
from vicinal.node._user_code.script_objects import SCRIPT_PREFIX
from vicinal.node._user_code.scripts import builders
from vicinal.node._user_code.scripts.comparison import SCALARS, find_import
from vicinal.node._user_code.scripts.expressions import (
    list_globals,
    list_named_submodules,
    list_quoted_hints,
    reads_no_data,
    still_gives,
)
from vicinal.node._user_code.scripts.sources import (
    Snippet,
    change_indentation,
    find_function,
    list_assigned_attributes,
    list_bindings,
    list_sources,
)
from vicinal.node._user_code.scripts.spelling import ValueSpeller
from vicinal.node._user_code.shared_state.variables import list_mentions, read_cell
from vicinal.node._user_code.source_files import is_user_file, is_users_module
from vicinal.node.secret_values import SECRET_VALUES_FILE, SecretValues

if TYPE_CHECKING:
    from functools import partial

    from vicinal.node._user_code.scripts.secret_texts import SecretTexts

USE_MODULE = "move it to a module beside the script, and import it from there"
# Code with these reaches parts of the script that it does not name.
_UNTRACEABLE = ("globals", "eval", "exec", "__file__")
_PRESENT = "  # its value when this file was written"
_FIRST = (0, 0)
_LAST = (sys.maxsize, 0)


class _Block(NamedTuple):
    order: tuple[int, int]
    text: str


class ModuleWriter:
    """Collects the text of one module.

    Args:
        objects: the functions and classes that the user has passed. They show which run of the script to take
            the globals from, since Streamlit has several.
        secrets: decides which strings the module must read from the project's secrets, and not contain.
    Attributes:
        values: the live object behind each of its names, except those that it imports from libraries.
        copied_globals: the globals that the written functions mention, as pairs of the address of their
            original namespace and a name.
    """

    def __init__(self, objects: Iterable[object], secrets: SecretTexts) -> None:
        self.values: dict[str, Any] = {}
        self.copied_globals: set[tuple[int, str | int]] = set()
        self._globals = _find_script_globals(objects)
        given = (entry for entry in get_given_objects().items() if entry[0].startswith(SCRIPT_PREFIX))
        self._script = self._globals | {path.removeprefix(SCRIPT_PREFIX): value for path, value in given}
        self._objects: dict[str, Any] = {}  # also the imported ones
        self._names: dict[int, str] = {}  # the first name of each object, by id
        self._script_names = {id(x): name for name, x in reversed(self._script.items()) if name[0] != "_"}
        self._imports: dict[str, tuple[int, int]] = {}
        self._blocks: dict[str, _Block] = {}
        self._factories: dict[str, str] = {}  # the text after a factory's name -> that name
        self._secrets = secrets
        self._secrets_name: str | None = None
        secrets.allow_literals(list_sources(self._globals))
        self._speller = ValueSpeller(self.add, self._has_name, secrets, self._add_secrets)

    @property
    def written_variables(self) -> list[str]:
        """The variables that are written as their current value, and not as the script's expression."""
        return list(map(self._describe_variable, self._speller.written))

    def _describe_variable(self, name: str) -> str:
        """Return a name, with the class of its object if the script does not know that name."""
        kind = type(self.values.get(name))
        if name in self._script or not is_users_module(kind.__module__):
            return name
        return f"your {kind.__name__} object (as {name})"

    def add(self, value: Any, hint: str, *, prefer_hint: bool = False) -> str:
        """Add an object and all that it needs, and return its name.

        Args:
            hint: the name to use if the object has none. With ``prefer_hint``, it is used whenever no global
                holds the object.
        """
        own = _read_own_name(value)
        if self._script.get(own, self) is value:
            name = own
        else:
            name = self._names.get(id(value)) or self._script_names.get(id(value), "")
        if not name:
            name = self._invent_name(hint if prefer_hint or not own else own)
        try:
            self._define(name, value, self._script)
        except RecursionError:
            raise UserError(f"{name} holds itself, and cannot be written as text; {USE_MODULE}") from None
        return name

    def assign(self, module: ModuleType, name: str, value: Any) -> None:
        """Add a line that gives a variable of a user's module its present value. ``name`` may have dots."""
        label = f"{self.add(module, module.__name__)}.{name}"
        self._blocks[label] = _Block(_LAST, f"{label} = {self._speller.spell(value, label)}{_PRESENT}")
        self._speller.written[label] = None

    def add_calls(self, calls: Iterable[partial[object]]) -> None:
        """Add lines that make these calls before all else."""
        for call in calls:
            text = self._speller.spell_call(call.func, call.args, call.keywords, call.func.__name__)
            self._blocks[text] = _Block((-1, 0), f"{text}  # as the program had set it")

    def finish(self, header: str, declared: Iterable[type] = ()) -> str:
        """Return the module's text. It also declares these classes with ``vicinal.message``."""
        calls = [
            f"{self.add(vicinal, '')}.message({self.add(cls, '')})"
            for cls in dict.fromkeys(declared)
            if not self._is_decorated(cls)
        ]
        text = "\n".join([header, "", *sorted(self._imports, key=self._imports.__getitem__), ""])
        while (joined := re.sub(r"^(from \S+ import )(.*)\n\1", r"\1\2, ", text, flags=re.M)) != text:
            text = joined
        separator = "\n"
        for block in (*self._order_blocks(), *calls):
            is_definition = re.search(r"^(async def|def|class) ", block, re.M)
            text += ("\n\n" if is_definition else separator) + block + "\n"
            separator = "\n\n" if is_definition else ""
        return text

    def _has_name(self, value: object) -> bool:
        return id(value) in self._names or id(value) in self._script_names

    def _add_secrets(self) -> str:
        """Add the table of the project's secrets, and return its name."""
        if self._secrets_name is None:
            self._secrets_name = name = self._invent_name("_secrets")
            text = f"{name} = {self.add(SecretValues, '')}(__file__)  # what {SECRET_VALUES_FILE} holds"
            self._blocks[name] = _Block(_FIRST, text)
        return self._secrets_name

    def _is_decorated(self, cls: type) -> bool:
        block = self._blocks.get(self._names.get(id(cls), ""))
        return block is not None and re.search(r"^@(vicinal\.)?message\b", block.text, re.M) is not None

    def _order_blocks(self) -> Iterable[str]:
        """Return the blocks in the script's order, but each after those that it needs at import time."""
        ordered: dict[str, str] = {}

        def visit(name: str, waiting: tuple[str, ...] = ()) -> None:
            if name in self._blocks and name not in ordered and name not in waiting:
                for needed in list_globals(self._blocks[name].text, at_import=True):
                    visit(needed, (*waiting, name))
                ordered[name] = self._blocks[name].text

        for name in sorted(self._blocks, key=lambda name: self._blocks[name].order):
            visit(name)
        return ordered.values()

    def _invent_name(self, hint: str) -> str:
        stem = re.sub(r"\W+|^(?=\d)", "_", hint, flags=re.ASCII)
        names = itertools.chain([stem], (f"{stem}_{k}" for k in itertools.count(2)))
        tables = (self._objects, self._blocks, self._script, vars(builtins))
        return next(name for name in names if not any(name in table for table in tables))

    def _define(self, name: str, value: Any, scope: Mapping[str, Any]) -> None:
        if name in self._objects:
            known = self._objects[name]
            if known is not value and not (type(value) in SCALARS and repr(known) == repr(value)):
                raise UserError(f"{name} means two things in the agent's code; rename one of them")
            return
        self._objects[name] = value
        first_name = name if type(value) in SCALARS else self._names.setdefault(id(value), name)
        if getattr(value, "__module__", None) == builders.__name__:
            self._blocks[name] = _Block(
                _FIRST, inspect.getsource(value).rstrip().replace(value.__name__, name, 1)
            )
            return
        bindings = list_bindings(name, scope)
        if self._add_import(name, value, bindings):
            return
        self.values[name] = value
        own = _read_own_name(value)
        original = own if scope.get(own, self) is value else first_name
        if original != name and not isinstance(value, tuple):
            self._add_block(name, None, f"{name} = {original}", {**scope, original: value})
        elif type(value) is FunctionType and not _find_definition(name, value, bindings):
            self._add_function(name, value, bindings, scope)
        else:
            self._add_block(name, *self._write_value(name, value, bindings, scope), scope)

    def _add_block(self, name: str, snippet: Snippet | None, text: str, scope: Mapping[str, Any]) -> None:
        """Add some text, and the variables of ``scope`` that it uses."""
        default_order = _FIRST if name in self._script else _LAST  # constants come first
        self._blocks[name] = _Block(snippet.order if snippet else default_order, text)
        if (
            snippet
            and scope.get("annotations") is __future__.annotations
            and is_users_module(scope["__name__"])
        ):
            self._imports["from __future__ import annotations"] = (-1, 0)
        for submodule in list_named_submodules(text, scope):
            self._imports.setdefault(f"import {submodule}", _FIRST)
        hints = list_quoted_hints(snippet.node) if snippet and isinstance(snippet.node, ast.ClassDef) else []
        for used in (*list_globals(text), *(x for x in hints if callable(scope.get(x)))):
            if used in _UNTRACEABLE:
                raise UserError(f"{name} uses {used}, so what it needs cannot be found; {USE_MODULE}")
            if used in scope and not (used.startswith("__") and used.endswith("__")):
                self._define(used, scope[used], scope)
            elif (home := find_import(vars(builtins).get(used))) and home[0].startswith("IPython"):
                self._define(used, vars(builtins)[used], scope)  # only a notebook has it built in

    def _add_import(self, name: str, value: Any, bindings: list[Snippet]) -> bool:
        """Add the imports that give an object its name. Return False if it is not imported."""
        if value is sys.modules["__main__"]:
            raise UserError(f"the agent's code uses the script itself, as {name}; {USE_MODULE}")
        lines = {line: snippet.order for snippet in bindings if (line := snippet.read_import(name, value))}
        if not lines and isinstance(value, ModuleType):
            lines = {f"import {_format_alias(value.__name__, name)}": _FIRST}
        elif not lines and (home := find_import(value)):
            lines = {f"from {home[0]} import {_format_alias(home[1], name)}": _FIRST}
        self._imports |= lines
        if any(is_users_module(line.split()[1]) for line in lines):
            self.values[name] = value
        return bool(lines)

    def _write_value(
        self, name: str, value: Any, bindings: list[Snippet], scope: Mapping[str, Any]
    ) -> tuple[Snippet | None, str]:
        """Return the original statement, if any, and the text for a class, a decorated function or data."""
        if definition := _find_definition(name, value, bindings):
            return definition, definition.read() + self._spell_later_attributes(name, value, scope)
        assignments = [(snippet, x) for snippet in bindings if (x := snippet.find_assigned(name)) is not None]
        for snippet, expression in assignments:
            if still_gives(expression, value, scope):
                return snippet, snippet.read_assignment(name)
        latest = next((snippet for snippet, _ in assignments), None)
        if _is_made_by_call(value) and latest and reads_no_data(assignments[0][1], scope):
            return latest, latest.read_assignment(name)
        if isinstance(value, type):
            raise UserError(f"the class {value.__name__} is not defined at the top level; move it there")
        text = f"{name} = {self._speller.spell_contents(value, name)}"
        if latest and name in self._speller.written:
            text = f"{latest.comments}{text}{_PRESENT}"
        return latest, text

    def _spell_later_attributes(self, name: str, value: Any, scope: Mapping[str, Any]) -> str:
        """Return a line for each attribute of a definition that the script sets, as in ``Rule.rate = 2``."""
        own = getattr(value, "__dict__", {})
        changed = {f"{name}.{x}": own[x] for x in list_assigned_attributes(name, scope) if x in own}
        lines = [f"\n{label} = {self._speller.spell(x, label)}{_PRESENT}" for label, x in changed.items()]
        return "\n\n" + "".join(lines) if lines else ""

    def _add_function(
        self, name: str, function: FunctionType, bindings: list[Snippet], scope: Mapping[str, Any]
    ) -> None:
        """Add a definition with the live defaults, inside a factory if it is a closure."""
        code = function.__code__
        if not (is_user_file(code.co_filename) or function.__globals__ is self._globals):
            self._add_block(name, *self._write_value(name, function, bindings, scope), scope)
            return
        scope = function.__globals__
        if (snippet := find_function(code, scope)) is None:
            raise UserError(
                f"the source text of {name} cannot be found; define it in a script's file, or in a "
                "notebook's cell without a magic such as %%time, and run that again after an edit"
            )
        self._secrets.allow_literals([snippet.source])
        defaults = self._spell_changed_defaults(function, snippet)
        if _is_only_registered(function, snippet):
            bare = copy.copy(snippet.node)
            bare.decorator_list = []
            text = snippet.comments + snippet._replace(node=bare).read(defaults)
        else:
            text = snippet.read(defaults)
        self.copied_globals.update((id(scope), used) for used in list_mentions(code).globals)
        if code.co_freevars or code.co_name not in (name, "<lambda>"):
            self._add_closure(name, function, snippet, text)
        else:
            self._add_block(name, snippet, text if snippet.is_definition else f"{name} = {text}", scope)

    def _spell_changed_defaults(self, function: FunctionType, snippet: Snippet) -> dict[ast.expr, str]:
        """Return the value of each default whose expression no longer gives it."""
        arguments = snippet.node.args
        names = [x.arg for x in (*arguments.posonlyargs, *arguments.args)]
        defaults = [
            *zip(names[::-1], arguments.defaults[::-1], (function.__defaults__ or ())[::-1], strict=False)
        ]
        for argument, node in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True):
            if node is not None:
                defaults.append((argument.arg, node, (function.__kwdefaults__ or {}).get(argument.arg)))
        # The defaults of an inner function may read local variables, which only look like the script's.
        scope = {} if "<" in function.__code__.co_qualname.rpartition(".")[0] else function.__globals__
        return {
            node: self._speller.spell_argument(value, label)
            for label, node, value in defaults
            if not still_gives(node, value, scope)
        }

    def _add_closure(self, name: str, function: FunctionType, snippet: Snippet, text: str) -> None:
        """Write a closure as a call of a factory function. Closures with the same text share one factory."""
        code = function.__code__
        free = dict(zip(code.co_freevars, map(read_cell, function.__closure__ or ()), strict=True))
        changed = (x for node in ast.walk(snippet.node) if isinstance(node, ast.Nonlocal) for x in node.names)
        if variable := next((x for x in changed if x in free), None):
            raise UserError(f"{name} changes {variable} of the function around it; {USE_MODULE}")
        if free.get(code.co_name) is function:  # it calls itself
            del free[code.co_name]
        body = f"{text}\n\nreturn {code.co_name}" if snippet.is_definition else f"return {text}"
        definition = f"({', '.join(free)}):\n{change_indentation(body, '', '    ')}"
        if definition not in self._factories:
            factory = self._invent_name(f"_make_{code.co_name if snippet.is_definition else 'function'}")
            self._factories[definition] = factory
            self._add_block(factory, snippet, f"def {factory}{definition}", function.__globals__)
        given = ", ".join(f"{key}={self._speller.spell_argument(x, key)}" for key, x in free.items())
        self._blocks[name] = _Block(snippet.order, f"{name} = {self._factories[definition]}({given})")


def _find_script_globals(objects: Iterable[object]) -> dict[str, Any]:
    """Return the globals of the script that defines these objects. Streamlit has one for each visitor."""
    for value in objects:
        for member in vars(value).values() if isinstance(value, type) else [getattr(value, "func", value)]:
            if type(member) is FunctionType and member.__globals__.get("__name__") == "__main__":
                return member.__globals__
    return vars(sys.modules["__main__"])


def _find_definition(name: str, value: Any, bindings: list[Snippet]) -> Snippet | None:
    """Return the statement that defines a class, a type alias or a decorated function."""
    if not (callable(value) or isinstance(value, TypeAliasType)):
        return None
    members = vars(value).values() if isinstance(value, type) else [inspect.unwrap(value)]
    codes = [member.__code__ for member in members if type(member) is FunctionType]
    definitions = [snippet for snippet in bindings if snippet.is_definition]
    # A cell may have been run again, or a branch not at all.
    snippet = next((x for x in definitions if any(map(x.holds, codes))), None)
    if snippet is None and bindings and bindings[0].find_assigned(name) is None:
        snippet = next(iter(definitions), None)
    if snippet is None or not hasattr(snippet.node, "args"):
        return snippet
    return snippet if snippet.node.decorator_list and not _is_only_registered(value, snippet) else None


def _is_only_registered(function: Any, snippet: Snippet) -> bool:
    """Return whether the script's own decorators have only registered a function, and left it unchanged.

    Such decorators are not written, because the registry that they filled is written with its current value.
    """
    if type(function) is not FunctionType or vars(function) or not snippet.holds(function.__code__):
        return False
    names = [ast.unparse(getattr(x, "func", x)) for x in getattr(snippet.node, "decorator_list", ())]
    decorators = [function.__globals__.get(name) for name in names]
    return bool(names) and all(getattr(x, "__globals__", None) is function.__globals__ for x in decorators)


def _is_made_by_call(value: object) -> bool:
    """Return whether a value is a class or a library's function, so only its assignment can be written."""
    return isinstance(value, type | FunctionType) or (
        callable(value) and any(hasattr(value, x) for x in ("__wrapped__", "pyfunc", "__supertype__"))
    )


def _read_own_name(value: object) -> str:
    is_code = callable(value) or isinstance(value, ModuleType)
    name = str(getattr(value, "__name__", "")).rpartition(".")[2] if is_code else ""
    return name if name.isidentifier() else ""


def _format_alias(original: str, name: str) -> str:
    return name if original == name else f"{original} as {name}"
