"""Inspect functions and classes whose type hints may name something that only a type checker imports.

``inspect.signature`` and ``__annotations__`` evaluate the hints, and raise ``NameError`` for such a name.
"""

import inspect
from annotationlib import Format, get_annotations
from collections.abc import Callable
from typing import Any


def read_signature(function: Callable[..., object], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return a callable's signature, with its hints as text."""
    return inspect.Signature.from_callable(
        function, follow_wrapped=follow_wrapped, annotation_format=Format.STRING
    )


def read_hints(definition: Callable[..., object]) -> dict[str, Any]:
    """Return the hints of a function, or a class's own. What cannot be evaluated becomes a ``ForwardRef``."""
    return get_annotations(definition, format=Format.FORWARDREF)
