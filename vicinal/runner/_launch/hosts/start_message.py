"""Build the start message, which tells a host process (``vicinal.node._process.host.Host``) which agents to
run and how to reach the broker. It is passed over a socket or in a file.
"""

import secrets
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

type Credentials = dict[str, str | None]  # user, password, client_id


def tag_with_launch_id(configs: Mapping[AgentId, AgentConfig]) -> dict[AgentId, AgentConfig]:
    """Tag the agents' configurations with one new random id, which distinguishes this launch from other
    launches of the same run.

    Return copies of the configurations with that id in their ``seal`` field.
    """
    launch_id = secrets.token_hex(4)
    return {agent: replace(config, seal=launch_id) for agent, config in configs.items()}


def build_start_message(
    configs: Sequence[AgentConfig],
    place: Mapping[str, object],
    *,
    client: str,
    protocol: str,
    access: Mapping[str, Credentials] | None,
    shared: Credentials | None,
    stores: Mapping[str, str],
    sync: bool,
    import_path: Sequence[str],
    patient: bool,
    step_timeout: float | None = None,
) -> dict[str, object]:
    """Build the JSON-serialisable ``start`` message, which configures one host process and its agents.

    Args:
        configs: the configurations of the host's agents; at least one.
        place: the broker's address, from ``Address.place``.
        client: name of the MQTT client library.
        protocol: the agents' entry point, as ``module:function``.
        access: agent -> credentials, or None if the agents share a connection.
        shared: credentials of the shared connection, or None.
        stores: agent -> directory for its durable state. Other agents lose their state in a crash.
        sync: whether each round is synced to disk before the next message is sent.
        import_path: folders that contain the user's modules.
        patient: whether to keep retrying if the broker is unreachable at the start.
        step_timeout: the scenario's ``synchrony.step_timeout``, if it sets one.
    """
    message: dict[str, object] = {
        "type": "start",
        "run": configs[0].run,
        "client": client,
        "protocol": protocol,
        "import_path": list(import_path),
        "broker": dict(place),
        "shared": shared,
        "agents": [
            {"part": config.as_dict(), **({"access": access[config.agent]} if access is not None else {})}
            for config in configs
        ],
        "stores": {config.agent: stores[config.agent] for config in configs if config.agent in stores},
        "sync": sync,
        "life": 0,
        "released": False,
        "recorded": any(config.record_every for config in configs),
        "patient": patient,
    }
    if step_timeout is not None:
        message["step_timeout"] = step_timeout
    return message
