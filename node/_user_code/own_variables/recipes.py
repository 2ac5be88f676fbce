"""Copy an instance of a user's class, one attribute at a time.

Its own pickling hooks, such as ``__getstate__``, may drop or rebuild attributes, so they are bypassed.
"""

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Container
from typing import Any

from vicinal.node._user_code.own_variables.handles import NEUTRAL_BASES

# `pickle` calls the constructor of a subclass of these, with arguments that it may not expect.
_COLLECTIONS = (defaultdict, OrderedDict, Counter, deque, set)
_HOOKS = frozenset(("__getstate__", "__setstate__", "__reduce__", "__reduce_ex__", "__new__"))


def reduce_users_object(value: Any, users_classes: Container[int]) -> Any:
    """Return a result for ``__reduce__``, or ``NotImplemented`` if ordinary pickling is good enough."""
    kind = type(value)
    bases = [x for x in kind.__mro__ if x.__name__ not in NEUTRAL_BASES]
    base: Any = next((x for x in bases if id(x) not in users_classes), object)
    if base not in _COLLECTIONS and (base is not object or all(_HOOKS.isdisjoint(vars(x)) for x in bases)):
        return NotImplemented
    contents = [] if base is object else [*(base.items if issubclass(base, dict) else base.__iter__)(value)]
    setting = getattr(value, {defaultdict: "default_factory", deque: "maxlen"}.get(base, "__class__"))
    return base.__new__, (kind,), (object.__getstate__(value), base, setting, contents), None, None, _fill


def _fill(copy: Any, state: tuple[Any, Any, Any, list[Any]]) -> None:
    attributes, base, setting, contents = state
    table, slots = attributes if type(attributes) is tuple else (attributes, {})
    if table:
        vars(copy).update(table)
    for name, value in slots.items():
        object.__setattr__(copy, name, value)
    if base is defaultdict:
        base.__init__(copy, setting, contents)
    elif base is deque:
        base.__init__(copy, contents, setting)
    elif base is set:
        base.__init__(copy, contents)
    else:
        for key, value in contents:
            base.__setitem__(copy, key, value)
