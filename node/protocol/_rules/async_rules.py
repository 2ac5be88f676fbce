"""The public rules of a run whose agents are ``async def`` functions instead of generators."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.node._values.config_copies import copy_config
from vicinal.node._values.typed_json import unpack_input
from vicinal.node.protocol._rules.wire_format import wire_format_of

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig

ASYNC_MECHANISM = "async"
DEFAULT_DURATION = 60.0
# The rule which says that nobody has stated a duration, so that reaching it with work left fails the run.
OPEN_ENDED = "open_ended"
DURATION_CHECK = "duration"
# The rules carry this entry, because an installed plugin may also be named "async".
ASYNC_DRIVER = {"driver": "async-def"}
# The scenario settings that async agents imply, by section.
ASYNC_AGENT_SETTINGS: dict[str, dict[str, object]] = {
    "synchrony": {"mode": "free"},
    "recovery": {"restart": True, "durable": "round"},
}
# The rule which says that there is an expected answer. An async agent then adds its last ``estimate`` to its
# result.
REPORTS_ESTIMATE = "reports_estimate"
# The ``kind`` in the progress reports of an async agent that has subscribed.
ASYNC_KIND = "async-def"
INTERCEPT_NEEDS_SIMULATION = (
    "only a simulation can replace sockets, clocks and os.urandom, because seeded bytes must never become "
    "a real key"
)


def has_async_agents(rules: Mapping[str, object]) -> bool:
    """Return whether these are the public rules of ``async def`` agents."""
    return rules.get("mechanism") == ASYNC_MECHANISM and rules.get("driver") == ASYNC_DRIVER["driver"]


def sends_long_estimates(rules: Mapping[str, object]) -> bool:
    """Return whether agents send the recorder an ``estimate`` that is too long for rows."""
    return bool(rules.get(REPORTS_ESTIMATE))


def to_user_config(config: AgentConfig) -> AgentConfig:
    """Return a configuration that holds only the user's own private input and rules."""
    wire = wire_format_of(config)
    private, rules = config.private["value"], config.rules["rules"]
    return copy_config(
        config,
        private=unpack_input(private),
        rules=unpack_input(rules),
        _wire_format=wire,
        # Where nothing is recorded, a long estimate needs no expected answer.
        _sends_long_estimates=sends_long_estimates(config.rules) or not config.record_every,
        _has_expected_answer=bool(config.rules.get(REPORTS_ESTIMATE)),
    )


def describe_cut_short(seconds: float) -> str:
    """Return why a run fails that has reached the default duration."""
    return (
        f"the run was still under way at the default limit of {seconds:g} s; set `duration` to the seconds "
        "after which it should end, or let the agents return"
    )
