"""Inspect functions and classes whose type hints may name something that only a type checker imports.

``inspect.signature`` and ``__annotations__`` evaluate the hints, and raise ``NameError`` for such a name.
"""

import functools
import inspect
from annotationlib import Format, call_annotate_function, get_annotations
from collections.abc import Callable
from typing import Any, TypeAliasType, get_args, get_origin


def read_signature(function: Callable[..., object], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return a callable's signature, with its hints as text."""
    return inspect.Signature.from_callable(
        function, follow_wrapped=follow_wrapped, annotation_format=Format.STRING
    )


def read_hints(definition: Callable[..., object]) -> dict[str, Any]:
    """Return the hints of a function, or a class's own. What cannot be evaluated becomes a ``ForwardRef``."""
    return get_annotations(definition, format=Format.FORWARDREF)


def expand_alias(hint: Any) -> Any:
    """Return what a hint stands for if a ``type`` statement has made it, and otherwise the hint itself."""
    while isinstance(alias := get_origin(hint) or hint, TypeAliasType):
        try:
            hint = _substitute(alias, get_args(hint))
        except NameError:
            return Any
    return hint


def _substitute(alias: TypeAliasType, arguments: tuple[Any, ...]) -> Any:
    given = dict(zip(alias.__type_params__, arguments, strict=False))
    value = alias.__value__
    if given and (parameters := getattr(value, "__parameters__", ())):
        return value[tuple(given.get(parameter, Any) for parameter in parameters)]
    return value


def keep_hints_readable[T](exported: T) -> T:
    """Let other tools, such as IPython and joblib, inspect a public function, or a class and its methods.

    Where a hint names what only a type checker imports, they get the definition's hints as text, in place of
    a ``NameError``. Nothing is evaluated or imported until they ask. Any other object is returned as it is.
    """
    if isinstance(exported, type) or inspect.isfunction(exported):
        _add_text_fallbacks(exported)
    return exported


@functools.cache  # an exported name is looked up again and again
def _add_text_fallbacks(definition: Any) -> None:
    if str(definition.__module__).partition(".")[0] != "vicinal":
        return
    if (annotate := definition.__annotate__) is not None:
        definition.__annotate__ = functools.partial(_evaluate_or_spell, annotate)
    if isinstance(definition, type):
        for member in (*definition.__bases__, *vars(definition).values()):
            function = member.fget if isinstance(member, property) else getattr(member, "__func__", member)
            keep_hints_readable(function)
    else:
        keep_hints_readable(getattr(definition, "__wrapped__", None))


def _evaluate_or_spell(annotate: Any, requested: Format) -> dict[str, Any]:
    try:
        return call_annotate_function(annotate, requested)
    except NameError:
        return call_annotate_function(annotate, Format.STRING)
