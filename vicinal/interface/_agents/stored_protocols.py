"""The names under which the public rules refer to protocols that have moved since their release.

The rules name their protocol under the key ``life``, and a direct mechanism's class under ``class``. They are
hashed and stored, so these keep their released names there, or agents could not resume from their saved
state. A new protocol needs no row.
"""

_CURRENT_PATHS = {
    "vicinal.mechanisms.apex.voting:voting": "vicinal.mechanisms.apex._protocol.voting:voting",
    "vicinal.mechanisms.apex.places:placing": "vicinal.mechanisms.apex._protocol.assignment_protocol:placing",
    "vicinal.mechanisms.convex.agent:clearing": "vicinal.mechanisms.convex._protocol.agent:clearing",
    "vicinal.mechanisms.dynamic.agent:play": "vicinal.mechanisms.dynamic._protocol.agent:play",
    "vicinal.mechanisms.fair.agent:sharing": "vicinal.mechanisms.fair._protocol.agent:sharing",
    "vicinal.mechanisms.fair.agent:buying": "vicinal.mechanisms.fair._protocol.agent:buying",
    "vicinal.mechanisms.fair.general.mechanism:FairSharing": (
        "vicinal.mechanisms.fair.custom_sharing:FairSharing"
    ),
    "vicinal.mechanisms.maxmin.agent:maxmin": "vicinal.mechanisms.maxmin._protocol.agent:maxmin",
    "vicinal.mechanisms.proportional.agent:proportional": (
        "vicinal.mechanisms.proportional._protocol.agent:market_protocol"
    ),
    "vicinal.mechanisms.proportional.gossip:gossiping": (
        "vicinal.mechanisms.proportional._protocol.gossip:run_gossip_player"
    ),
    "vicinal.mechanisms.proportional.network:sending": (
        "vicinal.mechanisms.proportional._protocol.network_agent:run_network_market_agent"
    ),
    "vicinal.mechanisms.trading.agent:trading": (
        "vicinal.mechanisms.trading._protocol.agent:run_trading_agent"
    ),
    "vicinal.mechanisms.trading.freely:trading_freely": (
        "vicinal.mechanisms.trading._protocol.asynchronous:asynchronous_trading_protocol"
    ),
    "vicinal.interface._bare_agent:run_agent": "vicinal._functions.function_agent:run_agent",
    "vicinal.interface._generic.world:run_in_world": "vicinal._functions.world:run_in_world",
    "vicinal.interface.direct:_run_agent": "vicinal.interface.direct:run_agent",
}
_STORED_NAMES = {current: stored for stored, current in _CURRENT_PATHS.items()}


def stored_protocol_name(path: str) -> str:
    """Return the name that the public rules use for the protocol at ``module:function``."""
    return _STORED_NAMES.get(path, path)


def current_protocol_path(name: str) -> str:
    """Return the ``module:function`` path of a protocol that the public rules name."""
    return _CURRENT_PATHS.get(name, name)
