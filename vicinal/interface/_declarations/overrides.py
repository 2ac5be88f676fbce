"""Tell whether what a base class declares still describes a subclass."""

# A mechanism that overrides one of these may run another protocol than its base class.
PROTOCOL_MEMBERS = ("protocols", "rules")


def is_outdated(plugin: object, member: str, depends_on: tuple[str, ...]) -> bool:
    """Return whether a plugin inherits ``member`` from a base class, but overrides something that it
    depends on. For example, an inherited memory estimate is outdated if the subclass replaces the protocol.
    """
    classes = type(plugin).__mro__
    owner = next(base for base in classes if member in vars(base))

    def find_definition(bases: tuple[type, ...], name: str) -> object:
        return next((vars(base)[name] for base in bases if name in vars(base)), None)

    return any(
        find_definition(classes, name) is not find_definition(owner.__mro__, name) for name in depends_on
    )
