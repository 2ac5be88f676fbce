"""Wrap protocols that have no ``resume`` parameter, so that all protocols can be called with a saved
snapshot.
"""

import inspect
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from vicinal._base.annotations import read_signature
from vicinal.node._user_code.source_files import is_bundled
from vicinal.node.protocol._contract import start_protocol

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol


def add_resume_parameter(protocol: Callable[..., Protocol]) -> Callable[..., Protocol]:
    """Return a version of ``protocol`` that can be called with (config, snapshot). If the protocol takes only
    a config, the wrapper ignores the snapshot.
    """

    def from_start(config: AgentConfig, resume: object = None) -> Protocol:
        # Ignore the snapshot `resume`. No snapshots are saved for a protocol that runs inside `yield from`,
        # so a restarted agent recovers by replaying its message log instead.
        return (yield from start_protocol(protocol, config))

    try:
        read_signature(protocol).bind(None, None)
    except TypeError:
        return from_start
    if is_bundled(protocol) or inspect.isgeneratorfunction(protocol):
        return protocol
    return partial(start_protocol, protocol)
