"""TLS, and other traffic whose bytes differ between two runs of a seed."""

import asyncio
import contextlib
import gc
import itertools
import ssl

import pytest

from vicinal import Failure, Simulation, search
from vicinal._explore.interception.tcp_state import WINDOW_BYTES, TcpState
from vicinal.agents import Nondeterministic

from .certificates import create_contexts

PAIR = [("a", "b")]
SERVER, CLIENT = create_contexts()
NOTICE = "differ in the bytes that sockets carry"


async def count_line(reader, writer):
    writer.write(b"%d" % len(await reader.readline()))
    writer.close()


def build_agent(server=SERVER, client=CLIENT, handler=count_line, create_line=lambda: b"ping\n"):
    async def agent(node):
        if node.id == "b":
            await (await asyncio.start_server(handler, port=7000, ssl=server, limit=2**21)).serve_forever()
        reader, writer = await asyncio.open_connection("b", 7000, ssl=client)
        with contextlib.closing(writer):
            writer.write(create_line())
            return (await reader.read()).decode()

    return agent


def run(agent, **options):
    return Simulation(PAIR, agent, intercept=True, **options).run().results


def is_answered(net):
    return net.results["a"] == "5"


def test_a_search_passes_with_one_notice(caplog):
    search(
        PAIR, build_agent(), intercept=True, seeds=range(3), faults={"loss": 0.2}, eventually=[is_answered]
    )
    assert caplog.text.count(NOTICE) == 1


def test_plain_traffic_gives_no_notice(caplog):
    search(PAIR, build_agent(None, None), intercept=True, seeds=[0], eventually=[is_answered])
    assert NOTICE not in caplog.text


def test_a_failure_of_a_later_seed_shrinks_and_replays():
    seeds_run = []

    def is_early(net):
        return "a" not in net.results or net.now < 0.2

    def note_pass(net):
        seeds_run.append(net.now)
        return True

    faults = {"loss": 0.01, "duplicate": 0.1}
    with pytest.raises(Failure) as found:
        search(PAIR, build_agent(), intercept=True, faults=faults, always=[is_early], eventually=[note_pass])
    assert len(seeds_run) > 2
    assert "duplicate" not in found.value.faults
    with pytest.raises(Failure) as again:
        run(build_agent(), seed=found.value.seed, faults=found.value.faults, always=[is_early])
    assert again.value.time == found.value.time


@pytest.mark.extended("repeats the test of a handshake's length, with more sizes")
@pytest.mark.parametrize("paddings", [[0, 20_000], range(500, 1100, 3)], ids=["few", "many"])
def test_runs_repeat_with_certificates_of_any_size(paddings):
    """The handshakes of "many" cross the length of a segment in both directions."""
    for padding, version in itertools.product(paddings, (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)):
        agent = build_agent(*create_contexts(padding, version))
        search(
            PAIR,
            agent,
            intercept=True,
            seeds=[padding],
            faults={"short_reads": 0.5},
            eventually=[is_answered],
        )


@pytest.mark.parametrize("length", [1443, 1444])
def test_the_length_of_a_handshake_affects_neither_segments_nor_the_window(length):
    writer = TcpState(1, 1, 2)
    reader = TcpState(1, 2, 1)
    writer.write(b"\x16\x03\x03" + length.to_bytes(2) + bytes(length), None)
    (segment,) = writer.take_segments()
    assert writer.room == WINDOW_BYTES
    writer.write(bytes(WINDOW_BYTES // 2), None)
    for arrival in (segment, *writer.take_segments()):
        reader.receive(arrival, listening=False)
    reader.consume(len(reader.unread) - 1)
    assert not reader.take_segments()
    reader.consume(1)
    assert [answer.action for answer in reader.take_segments()] == ["window"]


def test_more_than_a_socket_holds_arrives_in_short_reads():
    agent = build_agent(create_line=lambda: bytes(10**6) + b"\n")
    assert run(agent, faults={"short_reads": 0.5, "loss": 0.1}) == {"a": "1000001"}


def test_a_length_that_changes_the_run_is_named_with_a_remedy():
    lengths = itertools.cycle([1447, 1448])
    agent = build_agent(None, None, create_line=lambda: bytes(next(lengths)) + b"\n")
    with pytest.raises(Nondeterministic, match="vary in length, so use Ed25519"):
        search(PAIR, agent, intercept=True)


def test_results_must_still_agree():
    lengths = (k for k in itertools.count())  # which cannot be copied
    with pytest.raises(Nondeterministic, match=r"results or states do not agree.*asyncio.all_tasks\(\)"):
        search(PAIR, build_agent(create_line=lambda: bytes(next(lengths)) + b"\n"), intercept=True)


def test_a_certificate_is_verified():
    with pytest.raises(Failure, match="SSLCertVerificationError"):
        run(build_agent(client=create_contexts()[1]))


@pytest.mark.parametrize("error", [KeyError, asyncio.CancelledError])
def test_a_handler_fails_the_run_unless_it_is_cancelled(error):
    async def handler(reader, writer):
        await reader.readline()
        raise error

    with pytest.raises(Failure, match="KeyError") if error is KeyError else contextlib.nullcontext():
        assert run(build_agent(handler=handler)) == {"a": ""}


def test_an_os_error_of_a_protocol_fails_the_run():
    class Failing(asyncio.Protocol):
        def data_received(self, data):
            raise FileNotFoundError

    async def agent(node):
        if node.id == "a":
            await build_agent()(node)
        await (await asyncio.get_running_loop().create_server(Failing, port=7000, ssl=SERVER)).serve_forever()

    with pytest.raises(Failure, match="agent b raised FileNotFoundError"):
        run(agent)


def test_upgraded_streams_hash_alike_and_end_with_their_agent_without_a_warning():
    async def handler(reader, writer):
        await writer.start_tls(SERVER)
        writer.write(b"hello\n")
        await reader.read()

    async def agent(node):
        if node.id == "b":
            await (await asyncio.start_server(handler, port=7000)).serve_forever()
        reader, writer = await asyncio.open_connection("b", 7000)
        await asyncio.sleep(0.1)
        plain_hash = hash(writer.transport)
        await writer.start_tls(CLIENT, server_hostname="b")
        assert hash(writer.transport) == plain_hash
        node.state["heard"] = (await reader.readline()).decode()
        await reader.read()

    assert Simulation(PAIR, agent, intercept=True).run().states["a"] == {"heard": "hello\n"}
    gc.collect()
