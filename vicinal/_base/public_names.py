"""Let a traceback show an exception under the name by which users catch it."""

from collections.abc import Callable


def exported_from[Error: type[BaseException]](module: str) -> Callable[[Error], Error]:
    """Return a decorator for an exception that a private module defines and this public one exports.

    ``pickle`` then looks for the class in that module too. ``inspect.getsource`` no longer finds it, which is
    why other classes keep the name of their own module.
    """

    def rename(error: Error) -> Error:
        # In the class's body, this would make `inspect.getsource` return the wrong lines instead of raising.
        error.__module__ = module
        return error

    return rename
