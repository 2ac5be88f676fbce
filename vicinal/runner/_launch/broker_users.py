"""Broker permissions and credentials for the clients of a run."""

import secrets
from collections.abc import Sequence
from typing import TYPE_CHECKING

from vicinal.broker import access
from vicinal.node.protocol._rules.async_rules import has_async_agents

if TYPE_CHECKING:
    from vicinal.broker.transport import Address
    from vicinal.node.protocol.agent_config import AgentConfig
    from vicinal.runner._launch.hosts.host_layout import HostLayout


def create_agent_grant(run: str, config: AgentConfig) -> access.Grant:
    """Return the permissions of an agent that has its own connection."""
    one_way = has_async_agents(config.rules)
    return access.agent_grant(run, config.agent, config.in_neighbours, config.out_neighbours, one_way=one_way)


def create_host_grant(run: str, name: str, configs: Sequence[AgentConfig]) -> access.Grant:
    """Return the permissions of a connection that these agents share."""
    return access.host_grant(
        run, name, configs, one_way=any(has_async_agents(config.rules) for config in configs)
    )


def create_broker_grants(run: str, layout: HostLayout) -> dict[str, access.Grant]:
    """Return the password and topic permissions of each broker user of a run. The keys are user names and not
    agent ids, because an agent could be called "recorder" or "host-0".
    """
    grants = [access.recorder_grant(run), access.observer_grant(run)]
    if layout.groups is not None:
        for host, (share, group) in enumerate(zip(layout.shares, layout.groups, strict=True)):
            grants.append(access.party_grant(run, str(host), group.seat, share))
    elif layout.shared:
        for host, share in enumerate(layout.shares):
            grants.append(create_host_grant(run, str(host), [layout.configs[agent] for agent in share]))
    else:
        grants += [create_agent_grant(run, config) for config in layout.configs.values()]
    return {grant.user: grant for grant in grants}


def connection_credentials(grant: access.Grant, address: Address, own: bool) -> dict[str, str | None]:
    """Return the user name, password and client id for one broker connection.

    If ``own`` is true, the broker is the embedded one and the login comes from ``grant``. Otherwise the login
    comes from the external broker's URL.
    """
    # A client that knows another's id can take over its connection, so make the id unguessable.
    client_id = f"{grant.user}-{secrets.token_hex(8)}"
    if own:
        return {"user": grant.user, "password": grant.password, "client_id": client_id}
    return {"user": address.user, "password": address.password, "client_id": client_id}
