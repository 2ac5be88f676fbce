"""Create a transport to any MQTT 3.1.1 broker, using either vicinal's own client or aiomqtt."""

from typing import TYPE_CHECKING, Literal, cast

if TYPE_CHECKING:
    from vicinal.broker.transport import Address, OnLost, OnMessage, Transport, Will

ClientLibrary = Literal["builtin", "aiomqtt"]
# What versions up to 0.21 call the default client in the files that they write.
STORED_DEFAULT_CLIENT = "gmqtt"


def read_stored_client(name: str) -> ClientLibrary:
    """Return the client that a run's or a deployment's file names, whichever version wrote it."""
    return "builtin" if name == STORED_DEFAULT_CLIENT else cast("ClientLibrary", name)


def adapter_module_name(client: ClientLibrary) -> str:
    """Return the name of the adapter module for a client library, so that it can be preloaded."""
    return f"vicinal.broker.{client}_client"


def make_transport(
    client: ClientLibrary,
    address: Address,
    client_id: str,
    on_message: OnMessage,
    on_lost: OnLost | None = None,
    will: Will | None = None,
) -> Transport:
    """Create an unopened transport, importing only the chosen client library.

    Args:
        client: ``"builtin"``, or ``"aiomqtt"``, which is more widely used but takes several times the CPU.
        address, client_id, on_message, on_lost, will: see ``Transport``. Choose client ids that cannot be
            guessed: on NATS and Mosquitto, any authenticated user can displace a client by reusing its id.
    Raises:
        ValueError: for any other client.
    """
    # Import lazily, so that an agent process loads only one client library.
    if client == "builtin":
        from vicinal.broker.builtin_client import BuiltinTransport

        return BuiltinTransport(address, client_id, on_message, on_lost, will)
    if client == "aiomqtt":
        from vicinal.broker.aiomqtt_client import AiomqttTransport

        return AiomqttTransport(address, client_id, on_message, on_lost, will)
    raise ValueError(f"client: expected 'builtin' or 'aiomqtt', got {client!r}")
