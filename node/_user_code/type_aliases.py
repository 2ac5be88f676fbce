"""Copy the aliases that ``type`` statements create. ``pickle`` can only refer to one by its name."""

from annotationlib import Format
from types import CellType, FunctionType
from typing import Any, ParamSpec, TypeAliasType, TypeVarTuple

_PARAMETER_PREFIXES = {TypeVarTuple: "*", ParamSpec: "**"}


def reduce_alias(alias: TypeAliasType) -> tuple[Any, ...]:
    """Return the recipe for an alias.

    Its value stays unevaluated, since that may name the alias itself, or what only a type checker imports.
    """
    parameters = [_PARAMETER_PREFIXES.get(type(each), "") + each.__name__ for each in alias.__type_params__]
    return define_alias, (alias.__module__, alias.__name__, parameters, alias.evaluate_value)


def define_alias(module: str, name: str, parameters: list[str], evaluate: FunctionType) -> TypeAliasType:
    """Return a new alias whose value is computed by the function that Python compiled for another."""

    def compute_value() -> object:
        # The value must use the new alias's own parameters, or `Alias[int]` would substitute nothing.
        own = {each.__name__: CellType(each) for each in alias.__type_params__}
        code = evaluate.__code__
        cells = dict(zip(code.co_freevars, evaluate.__closure__ or (), strict=True))
        closure = tuple(own.get(variable, cell) for variable, cell in cells.items())
        return FunctionType(code, evaluate.__globals__, closure=closure)(Format.VALUE)

    # Only the statement makes an alias that is evaluated on demand. The constructor takes a finished value.
    scope: dict[str, Any] = {"__name__": module, "__compute_value__": compute_value}
    brackets = f"[{', '.join(parameters)}]" if parameters else ""
    exec(f"type {name}{brackets} = __compute_value__()", scope)
    alias: TypeAliasType = scope[name]
    return alias
