"""Store the attributes of a graph's nodes and edges as JSON.

Graphs often carry attributes that no agent needs, such as shapes for drawing. So unlike an input, an
attribute that cannot be stored does not stop the run. It becomes a ``LeftOutAttribute``, which raises when it
is used.

What JSON cannot hold is stored as ``{TAG: [kind, content]}``.
"""

import math
from collections.abc import Callable, Mapping
from typing import Any, NoReturn

import numpy as np

TAG = "vicinal:attribute"
ADVICE = "vicinal:advice"  # the key of the advice that is appended to the error of a left-out attribute
_MAX_JSON_INTEGER = 2**63  # some readers of JSON take no larger integers


class LeftOutAttribute:
    """Replaces an attribute that agents do not get, and raises ``TypeError`` on any use.

    If the attribute were simply missing, ``.get(name, default)`` would silently return the default.
    """

    def __init__(self, reason: str) -> None:
        self._reason = reason

    def __repr__(self) -> str:
        return f"<left out: {self._reason}>"

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):  # copy and pickle look for optional methods
            raise AttributeError(name)
        self._refuse()

    def _refuse(self, *arguments: object, **options: object) -> NoReturn:
        raise TypeError(self._reason)

    __bool__ = __float__ = __index__ = __str__ = __format__ = __hash__ = __array__ = _refuse
    __eq__ = __lt__ = __gt__ = __le__ = __ge__ = __len__ = __getitem__ = __call__ = _refuse
    __add__ = __sub__ = __mul__ = __truediv__ = __pow__ = __matmul__ = __neg__ = __abs__ = _refuse
    __radd__ = __rsub__ = __rmul__ = __rtruediv__ = __rpow__ = __rmatmul__ = _refuse
    __floordiv__ = __mod__ = __rfloordiv__ = __rmod__ = __round__ = _refuse


_BUILDERS: dict[str, Callable[[Any], Any]] = {
    **{kind.__name__: kind for kind in (tuple, set, frozenset, dict, float, complex)},
    "int": lambda digits: int(digits, 16),
    "bytes": bytes.fromhex,
    "array": lambda parts: np.array(parts["entries"], parts["type"]).reshape(parts["shape"]),
    "left out": LeftOutAttribute,
}


def leave_out(name: object, reason: str, advice: str = "") -> dict[str, Any]:
    """Return the JSON form of a ``LeftOutAttribute``. ``reason`` follows "the graph's attribute NAME".

    Stored sweeps and states have a digest of the reason, so a release may reword only the ``advice``.
    """
    packed = {TAG: ["left out", f"the graph's attribute {name!r} {reason}"]}
    return {**packed, ADVICE: advice} if advice else packed


def pack_attribute(value: Any) -> Any:
    """Return the JSON form of plain data. Packing it again changes nothing."""
    if type(value) in (float, int) and abs(value) < _MAX_JSON_INTEGER:
        return value
    if isinstance(value, np.generic):
        value = value.item()
    if isinstance(value, complex) or (isinstance(value, float) and not math.isfinite(value)):
        return {TAG: [type(value).__name__, repr(value)]}
    if isinstance(value, int) and abs(value) >= _MAX_JSON_INTEGER:
        return {TAG: ["int", hex(value)]}
    if value is None or isinstance(value, int | float | str):
        return value
    if isinstance(value, bytes):
        return {TAG: ["bytes", value.hex()]}
    if isinstance(value, np.ndarray):
        parts = {"type": value.dtype.str, "shape": [*value.shape], "entries": pack_attribute(value.tolist())}
        return {TAG: ["array", parts]}
    if isinstance(value, Mapping):
        if all(type(key) is str for key in value):
            return {key: pack_attribute(item) for key, item in value.items()}
        return {TAG: ["dict", [pack_attribute([*pair]) for pair in value.items()]]}
    items = [*map(pack_attribute, value)]
    if isinstance(value, set | frozenset):
        return {TAG: [type(value).__name__, sorted(items, key=repr)]}
    return {TAG: ["tuple", items]} if isinstance(value, tuple) else items


def unpack_attribute(value: Any) -> Any:
    """Undo ``pack_attribute``. The result shares nothing with the argument."""
    if isinstance(value, list | tuple):
        return [*map(unpack_attribute, value)]
    if not isinstance(value, dict):
        return value
    if TAG in value:
        kind, content = value[TAG]
        if ADVICE in value:
            content += value[ADVICE]
        return _BUILDERS[kind](unpack_attribute(content))
    return {key: unpack_attribute(item) for key, item in value.items()}
