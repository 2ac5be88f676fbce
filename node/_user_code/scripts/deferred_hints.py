"""Prepare the type hints of a script's functions and classes for copying.

Python evaluates hints only when they are read. So a script that runs well may have hints that raise an
exception as soon as cloudpickle reads them.
"""

import annotationlib
from types import FunctionType

# What cloudpickle copies of a function, apart from its hints and the arguments of ``FunctionType``.
_FUNCTION_ATTRIBUTES = ("__qualname__", "__module__", "__doc__", "__kwdefaults__", "__dict__")


def has_deferred_hints(definition: FunctionType | type) -> bool:
    """Return whether a function or class computes its hints when they are first read."""
    return getattr(definition, "__annotate__", None) is not None


def evaluate_hints(definition: FunctionType | type) -> dict[str, object]:
    """Return deferred hints by name. One that cannot be evaluated becomes a ``ForwardRef`` or text."""
    for form in (annotationlib.Format.FORWARDREF, annotationlib.Format.STRING):
        try:
            return dict(annotationlib.get_annotations(definition, format=form))
        except Exception:  # a hint is any expression, and the script runs without evaluating it
            continue
    return {}  # the script cannot read them either


def copy_with_evaluated_hints(function: FunctionType) -> FunctionType:
    """Return a function with the same code and variables, whose hints can be read without an error."""
    copy = FunctionType(
        function.__code__,
        function.__globals__,
        function.__name__,
        function.__defaults__,
        function.__closure__,
    )
    for name in _FUNCTION_ATTRIBUTES:
        setattr(copy, name, getattr(function, name))
    copy.__annotations__ = evaluate_hints(function)
    return copy
