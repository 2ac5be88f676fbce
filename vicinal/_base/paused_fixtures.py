"""The fixtures of the running test that go on after it. The pytest plugin adds them at every start."""

import weakref
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from types import GeneratorType

# The generators of the fixtures that have yielded. One that has ended has no frame.
PAUSED_FIXTURES: weakref.WeakSet[GeneratorType[Any]] = weakref.WeakSet()
