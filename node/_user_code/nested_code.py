"""Find the bytecode within a function, which Python compiles apart from the function's own."""

from types import CodeType

# The instructions that load a constant. Python 3.15 uses the last for None, True, False and a few others.
CONSTANT_LOADS = ("LOAD_CONST", "LOAD_SMALL_INT", "LOAD_COMMON_CONSTANT")


def list_nested_code(code: CodeType) -> list[CodeType]:
    """Return ``code`` and all functions, classes and comprehensions in it, the outer ones first."""
    inner = (constant for constant in code.co_consts if isinstance(constant, CodeType))
    return [code, *(nested for constant in inner for nested in list_nested_code(constant))]
