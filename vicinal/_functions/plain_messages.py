"""Adapt a protocol function without ``native``, which sees ids and needs only copies of its own."""

from __future__ import annotations

import operator
from collections.abc import Callable
from copy import deepcopy
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.interface._message_copies import copy_received
from vicinal.node._arrays.references import keeps_arrays, load_arrays
from vicinal.node._user_code.classes import DECLARED, refuse_declared
from vicinal.node.protocol.agent_config import NO_INPUT

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Say


def copy_inputs(config: AgentConfig, copy: Callable[[Any], Any]) -> dict[str, Any]:
    """Return the configuration's fields for the private input and the rules, as the user gave them."""
    private = NO_INPUT if NO_INPUT in config.private else copy(config.private["value"])
    rules = copy({"stopping": config.rules["stopping"], **config.rules["rules"]})
    return {"utility": private, "contract": rules}


class PlainMessages:
    """One agent's adapter between its function and a driver. ``NativeMessages`` has the same members.

    Attributes:
        config: the configuration that the function gets.
        resume: the snapshot that it gets, or None.
        run: calls the agent's code with arguments.
        show: returns a round's messages as the function gets them.
    """

    def __init__(self, config: AgentConfig, resume: object) -> None:
        inputs = copy_inputs(config, load_arrays if keeps_arrays(config.rules) else deepcopy)
        self.config = replace(config, **inputs)
        self.resume = resume
        self.run: Callable[..., Any] = operator.call
        self.show = copy_received
        self.links = None

    def address(self, say: Say) -> Say:
        """Return what the function has yielded, in the form that the drivers take."""
        if DECLARED:
            refuse_declared((say.body, say.to))
        return say

    def has_hidden_state(self) -> bool:
        """Return whether the agent has state that its function cannot put into a snapshot."""
        return False

    def close(self, protocol: object) -> None:
        """Leave the function's generator to be closed when it is dropped."""

    def finish(self, returned: object) -> tuple[Any, Any, dict[str, Any]]:
        """Return the function's value, the types that JSON would lose, and any notes for the judge."""
        refuse_declared(returned)
        return returned, None, {}
