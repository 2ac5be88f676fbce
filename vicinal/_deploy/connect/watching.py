"""Show the messages of a network as lines of text, for ``vicinal watch``."""

import asyncio
import re
import secrets
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._base.tasks import cancel_and_wait
from vicinal.broker import codec, topics
from vicinal.broker.workload import Workload
from vicinal.node._async.port import NODE_KINDS, describe_body
from vicinal.node._process.async_agents.connected.agent import SILENCE_SECONDS
from vicinal.node._process.connection import ReconnectingConnection
from vicinal.node._process.displacement import TRIALS_OF_NEWCOMER
from vicinal.node._values.instances import rebuild

if TYPE_CHECKING:
    from vicinal.broker.transport import Address

_MAX_LINE_CHARACTERS = 500  # arbitrary
_ANY_SIZE = codec.FunctionFormat(codec.MAX_MESSAGE_MIB * codec.SIZE_LIMIT, typed_arrays=True)


async def watch_network(
    address: Address,
    network: str,
    names: Mapping[str, str],
    show: Callable[[str], None],
    report: Callable[[str], None],
) -> None:
    """Pass a line for each message to ``show``, and news of the connection to ``report``, until cancelled.

    Args:
        names: as for ``describe_message``.
    Raises:
        BrokerError: if the first attempt to connect fails, or the broker refuses the client.
        Exception: whatever ``show`` raises.
    """
    failure: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def receive(topic: str, payload: bytes) -> None:
        if not failure.done() and (line := describe_message(topic, payload, names, network)):
            try:
                show(line)
            except Exception as error:  # here it would only break the connection
                failure.set_exception(error)

    async def give_way(quick_losses: int) -> None:
        if quick_losses > 1:  # sooner than a node does whose login the watcher has borrowed
            await connection.refuse_displacement(TRIALS_OF_NEWCOMER)

    connection = ReconnectingConnection("builtin", address, secrets.token_hex(9), receive)
    connection.workload = Workload(codec.MAX_MESSAGE_MIB, silence_seconds=SILENCE_SECONDS)
    keeping = asyncio.create_task(
        connection.keep(
            [topics.everything_of(network)],
            lambda: report(f"Watching {network} at {address}"),
            on_loss=lambda reason: report(f"{reason}; trying again"),
            check_losses=give_way,
        )
    )
    try:
        ended, _ = await asyncio.wait({keeping, failure}, return_when=asyncio.FIRST_COMPLETED)
        ended.pop().result()
    finally:
        await cancel_and_wait([keeping])
        await connection.close()


def describe_message(
    topic: str, payload: bytes, names: Mapping[str, str] | None = None, network: str | None = None
) -> str:
    """Return one line of printable characters, whatever the payload holds. A claim gets an empty one.

    Args:
        names: a node's level in topics -> its name. The level of Zoë, for one, lacks the ë.
        network: as for ``Topic.parse``.
    """
    line = _describe_unescaped(topic, payload, names or {}, network)
    if len(line) > _MAX_LINE_CHARACTERS:
        line = f"{line[:_MAX_LINE_CHARACTERS]}... ({len(payload):,} bytes)"
    return "".join(x if x.isprintable() else x.encode("unicode_escape").decode() for x in line)


def _describe_unescaped(topic: str, payload: bytes, names: Mapping[str, str], network: str | None) -> str:
    unreadable = f"{topic}: {len(payload):,} bytes that are no message of a node"
    try:
        place = topics.Topic.parse(topic, network)
        if place.channel == topics.STATUS:
            return ""
        message = codec.decode(payload, _ANY_SIZE)
    except topics.BadTopic, codec.Malformed:
        return unreadable
    if message.kind not in NODE_KINDS:
        return unreadable
    body = describe_body(message, _rebuild_for_display)[: 2 * _MAX_LINE_CHARACTERS]
    sender = names.get(place.src, place.src)
    receiver = "*" if place.dst is None else names.get(place.dst, place.dst)
    return f"{sender} -> {receiver}  {re.sub(r'\n *', ' ', body)}"  # arrays span several lines


class _Shown(str):
    """An instance of a class that this program lacks. It is its own ``repr``."""

    __slots__ = ()
    __repr__ = str.__str__


def _rebuild_for_display(name: str, content: Any, *details: Any) -> Any:
    if ":" not in name:
        return rebuild(name, content, *details)
    cls = name.partition(":")[2]
    match content, details:
        case tuple(), (str(fields),) if fields:  # a NamedTuple
            content = dict(zip(fields.split(), content, strict=True))
    if type(content) is dict:
        return _Shown(f"{cls}({', '.join(f'{field}={value!r}' for field, value in content.items())})")
    return _Shown(f"{cls}({content!r})")
