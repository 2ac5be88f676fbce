"""Agent protocols that fail on purpose. Tests select one through
``vicinal.runner._launch.broker_run.LaunchSettings.protocol``.
"""

from typing import TYPE_CHECKING, Any

from vicinal.node.protocol import Say

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.node.protocol import Heard
    from vicinal.node.protocol.agent_config import AgentConfig


def raises(config: AgentConfig, resume: Any = None) -> Generator[Say, Heard, Any]:
    """Raise in round 8 at agent a03. The other agents never stop."""
    round_ = 0
    while True:
        yield Say(0.0, kind="doomed")
        if config.agent == "a03" and round_ == 7:
            raise ArithmeticError("the till does not balance")
        round_ += 1


def raises_at_once(config: AgentConfig, resume: Any = None) -> Generator[Say, Heard, Any]:
    """Raise at every agent before the first message."""
    raise LookupError(f"{config.agent} lost its notes")
    yield Say()


def little_room(config: AgentConfig, resume: Any = None) -> Generator[Say, Heard, Any]:
    """Run the normal protocol, but simulate a full disk for agents a01 and a04 by limiting their file size to
    ``config.rules["room"]`` bytes.
    """
    from vicinal.interface.registry import protocol_of

    if config.agent in ("a01", "a04"):
        import resource

        room = config.rules["room"]
        resource.setrlimit(resource.RLIMIT_FSIZE, (room, room))
    return protocol_of(config, resume)
