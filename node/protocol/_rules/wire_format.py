"""Decide which messages an agent may send and receive.

Only the user's protocol functions and async agents can have larger messages and typed arrays. The validators
of mechanisms rely on float64, and their memory estimates on the standard size.
"""

import functools
from typing import TYPE_CHECKING

from vicinal.broker import codec
from vicinal.broker.codec import MAX_MESSAGE_MIB

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig

_build_format = functools.cache(codec.WireFormat)
_allow_infinity = functools.cache(codec.FunctionFormat)


def wire_format_of(config: AgentConfig) -> codec.WireFormat:
    """Return the format of an agent's messages. It is the same for all agents of a run."""
    wire = _read_wire_format(config)
    if config._nodes and type(wire) is not codec.FunctionFormat:
        return _allow_infinity(wire.size_limit, wire.typed_arrays, wire.size_setting)
    return wire


def _read_wire_format(config: AgentConfig) -> codec.WireFormat:
    if config._wire_format is not None:
        return config._wire_format
    rules = config.rules
    mechanism = rules.get("mechanism")
    if mechanism not in ("protocol", "async") or "function" not in rules:
        return codec.STANDARD_FORMAT
    size_limit = rules.get("max_message_mib", 1) * codec.SIZE_LIMIT
    return _build_format(size_limit, True, size_setting="mechanism.max_message_mib")


def runs_user_function(config: AgentConfig) -> bool:
    """Return whether a scenario's agent runs a user's protocol function, and not a mechanism."""
    return (
        config._is_user_protocol
        and config.rules.get("mechanism") == "protocol"
        and "function" in config.rules
    )


def wire_format_from_arguments(max_message_mib: object) -> codec.WireFormat:
    """Return the format that these keyword arguments of a public function ask for.

    Raises:
        ValueError: if one of them is invalid.
    """
    if type(max_message_mib) is not int or not 1 <= max_message_mib <= MAX_MESSAGE_MIB:
        expected = f"expected a whole number from 1 to {MAX_MESSAGE_MIB}"
        raise ValueError(f"max_message_mib: got {max_message_mib!r:.100}; {expected}")
    return codec.WireFormat(max_message_mib * codec.SIZE_LIMIT, True, size_setting="max_message_mib")
