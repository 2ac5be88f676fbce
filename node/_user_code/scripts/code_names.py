"""Find the global variables and the modules that bytecode names."""

import dis
import functools
from types import CodeType

from vicinal.node._user_code.nested_code import list_nested_code

IMPORTS_BY_TEXT = frozenset({"import_module", "__import__", "run_module"})


@functools.lru_cache(maxsize=1024)
def list_globals_and_imports(code: CodeType) -> tuple[list[str], list[str]]:
    """Return the global variables that code reads and the modules that it may import, also in inner code."""
    names: list[str] = []
    modules: list[str] = []
    package = ""
    for step in (step for nested in list_nested_code(code) for step in dis.get_instructions(nested)):
        if step.opname in ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS"):
            names.append(step.argval)
        elif step.opname == "IMPORT_NAME":
            package = step.argval
            modules += [package, package.partition(".")[0]]
        elif step.opname == "IMPORT_FROM":
            modules.append(f"{package}.{step.argval}")
    return names, modules


def list_possible_imports(code: CodeType) -> list[str]:
    """Return the modules of ``import`` statements, ``import_module("name")`` and ``"module:name"`` strings.

    Some of these names may be no modules.
    """
    modules = list(list_globals_and_imports(code)[1])
    for nested in list_nested_code(code):
        imports_by_text = not IMPORTS_BY_TEXT.isdisjoint(nested.co_names)
        texts = [constant for constant in nested.co_consts if isinstance(constant, str)]
        modules += [text.partition(":")[0] for text in texts if imports_by_text or _is_import_path(text)]
    return modules


def _is_import_path(text: str) -> bool:
    return text.partition(":")[2].isidentifier()
