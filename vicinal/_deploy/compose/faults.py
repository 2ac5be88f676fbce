"""Configure a Compose project so that the recorder can inject the scenario's faults.

The recorder starts the agents and signals their processes. For message faults, agents connect through a proxy
in the recorder. To kill the broker, the recorder shares its process namespace. The recorder never has access
to the Docker engine.
"""

from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING

from vicinal._base.spelling import choose_spelling
from vicinal.errors import UserError
from vicinal.node.protocol._rules.async_rules import INTERCEPT_NEEDS_SIMULATION
from vicinal.runner._launch.faults import fault_injector
from vicinal.runner._launch.faults.container_faults import FaultEndpoints
from vicinal.runner._launch.faults.killable_broker import RESTARTING_BROKER_COMMAND
from vicinal.runner._launch.faults.link_faults import has_message_faults
from vicinal.topologies._sections.fault_effects import Effect, has_effect

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario

# The recorder's port for the proxy that drops or delays the agents' messages.
PROXY_PORT = 8885
# The recorder's port for the connections that start and signal the agent processes.
CONTROL_PORT = 8886


@dataclass(frozen=True, slots=True)
class FaultTargets:
    """Flags for whether a scenario's injected faults affect messages and whether they kill the broker.

    Faults that affect the agents' processes need no flag.

    Attributes:
        messages: whether faults affect the agents' messages.
        broker: whether a fault kills the broker.
    """

    messages: bool
    broker: bool


def find_fault_targets(loaded: LoadedScenario, shares: Sequence[Sequence[str]]) -> FaultTargets | None:
    """Check that the scenario's faults can be injected in containers. Return two flags for whether
    the faults affect messages and whether they kill the broker, or None if the scenario has no faults.

    Args:
        loaded: the scenario.
        shares: the agents of each process.
    Raises:
        UserError: if a fault cannot be injected in containers, or the scenario sets ``intercept``.
    """
    virtual = choose_spelling(command="vicinal run --virtual", python="vicinal.run(..., virtual=True)")
    if loaded._has_async_agents and loaded.spec.mechanism.intercept:
        raise UserError(f"mechanism.intercept: {INTERCEPT_NEEDS_SIMULATION}; use {virtual}")
    if (faults := loaded.spec.faults) is None:
        return None
    if faults.drift:
        raise UserError(f"faults.drift: containers use the machine's clock; remove it, or use {virtual}")
    if faults.first_stall_key:
        raise UserError(
            f"{faults.first_stall_key}: containers cannot stall at a given turn; remove it, or use {virtual}"
        )
    if faults.first_hold_key:
        raise UserError(
            f"{faults.first_hold_key}: containers cannot hold messages; remove it, or use {virtual}"
        )
    for k, event in enumerate(faults.event):
        if Effect.REMOVES_AGENTS in event.effects:
            raise UserError(
                f"faults.event[{k}]: a permanent {event.kind} is not supported in containers, where "
                "the recorder waits for every agent's result; remove the event, or run without containers"
            )
    events = loaded._schedule_faults()
    fault_injector.reject_unsupported_faults(faults, events, loaded, own_broker=True)
    fault_injector.reject_partial_host_faults(events, shares)
    return FaultTargets(has_message_faults(faults, events), has_effect(events, Effect.RESTARTS_BROKER))


def fault_injector_settings(
    harm: FaultTargets, shares: Sequence[Sequence[str]], secrets: str
) -> dict[str, object]:
    """Return the settings with which the recorder's container injects faults. ``secrets`` is the directory
    that holds the recorder's TLS certificate.
    """
    files = f"{secrets}/recorder.pem", f"{secrets}/recorder-key.pem"
    return asdict(
        FaultEndpoints(
            [list(share) for share in shares], "0.0.0.0", PROXY_PORT, CONTROL_PORT, *files, harm.broker
        )
    )


def broker_fault_settings(harm: FaultTargets | None, config: str) -> dict[str, object]:
    """Return the extra Compose settings for the broker's container. They are empty unless the scenario
    injects a fault that kills the broker.

    They let the recorder, which injects the faults, decide when the killed broker restarts.
    """
    if harm is None or not harm.broker:
        return {}
    # Escape dollar signs, which Compose would otherwise interpolate.
    return {"command": ["sh", "-c", RESTARTING_BROKER_COMMAND.format(config).replace("$", "$$")]}
