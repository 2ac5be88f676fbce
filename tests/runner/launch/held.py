"""A protocol wrapper that blocks an agent in a given round until the test releases it."""

import math
import os
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal.interface.registry import protocol_of
from vicinal.node._driver import rejections

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.node.protocol import Accepts, Heard, Say
    from vicinal.node.protocol.agent_config import AgentConfig

# This environment variable holds the path of a file, into which the test writes the round at which the agent
# must block.
GATE = "VICINAL_TESTS_GATE"


def held(config: AgentConfig, resume: Any = None) -> Generator[Say, Heard, Any]:
    """Run the agent's normal protocol, but pause it at a round that the test chooses.

    The test writes the round number to a file, whose path is in the environment variable named by ``GATE``.
    The agent rejects all messages of that round and so keeps waiting.
    """
    # This agent blocks on purpose by rejecting messages. Disable the timeout after which its process would
    # report those rejections.
    rejections.MIN_REJECTION_SECONDS = math.inf
    gate = Path(os.environ[GATE])
    play = protocol_of(config, resume)
    say, round_ = next(play), 0
    while True:
        heard = yield replace(say, accepts=_before_the_last(gate, round_, say.accepts))
        try:
            say, round_ = play.send(heard), round_ + 1
        except StopIteration as ended:
            return ended.value


def _before_the_last(gate: Path, round_: int, accepts: Accepts | None) -> Accepts:
    def readable(body: Any, src: str) -> bool:
        last = float(gate.read_text() or 0)  # the file is empty while the test rewrites it
        return round_ < last and (accepts is None or accepts(body, src))

    return readable
