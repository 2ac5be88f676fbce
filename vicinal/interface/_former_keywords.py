"""Let a method accept the names that its parameters had in an earlier release."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import TypeVar, cast

Method = TypeVar("Method", bound=Callable[..., object])


def accept_former_keyword(former: str, *, now: str) -> Callable[[Method], Method]:
    """Return a decorator that passes the keyword ``former`` to the parameter ``now``."""

    def decorate(method: Method) -> Method:
        @functools.wraps(method)
        def call(*arguments: object, **keywords: object) -> object:
            if former in keywords and now not in keywords:
                keywords[now] = keywords.pop(former)
            return method(*arguments, **keywords)

        return cast("Method", call)

    return decorate
