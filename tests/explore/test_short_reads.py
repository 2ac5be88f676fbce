"""The fault ``short_reads``, and the option of ``explore`` that draws it."""

import asyncio
import contextlib
import socket

import pytest

import vicinal
from vicinal import Failure, Simulation, explore

from .certificates import create_contexts

PAIR = [("a", "b")]
WORD = "abcdef"


def build_agent(server=None, client=None):
    async def publish(reader, writer):
        with contextlib.closing(writer):
            while not writer.is_closing():
                writer.write(WORD.encode())
                await asyncio.sleep(0.1)

    async def agent(node):
        if node.id == "b":
            await (await asyncio.start_server(publish, port=7000, ssl=server)).serve_forever()
        with contextlib.suppress(OSError):
            reader, writer = await asyncio.open_connection("b", 7000, ssl=client)
            with contextlib.closing(writer):
                while data := await reader.read(1000):
                    node.state.setdefault("reads", []).append((node.time(), data.decode()))

    return agent


def list_short_reads(net):
    return [time for time, text in net.states.get("a", {}).get("reads", ()) if len(text) % len(WORD)]


@pytest.mark.extended(only=["tls"])
@pytest.mark.parametrize("contexts", [(), create_contexts()], ids=["plain", "tls"])
def test_a_write_is_cut_at_every_place_until_the_rates_end(contexts):
    faults = {"short_reads": 0.8, "until": 5}
    net = Simulation(PAIR, build_agent(*contexts), intercept=True, faults=faults, duration=6).run()
    texts = [text for _, text in net.states["a"]["reads"]]
    assert "".join(texts) in (WORD * 59, WORD * 60)
    assert {text[-1] for text in texts} == set(WORD)
    assert max(list_short_reads(net)) < 5


@pytest.mark.extended(but=["True"])
@pytest.mark.parametrize("hold", [False, True])
def test_a_failure_shrinks_to_short_reads_and_replays(hold):
    options = {"intercept": True, "duration": 1, "always": [lambda net: not list_short_reads(net)]}
    with pytest.raises(Failure, match=r"short read of \d out of 6 bytes on connection 1") as found:
        explore(PAIR, build_agent(), hold=hold, **options)
    assert found.value.faults.keys() == {"short_reads", "until"}
    with pytest.raises(Failure) as again:
        Simulation(PAIR, build_agent(), seed=found.value.seed, faults=found.value.faults, **options).run()
    assert again.value.digest == found.value.digest


@pytest.mark.extended(but=["True-off0"])
@pytest.mark.parametrize(("is_on", "off"), [(True, ()), (False, ("short_reads",))])
def test_reads_are_whole_in_the_quiet_period_and_without_the_option(is_on, off):
    def are_whole(net):
        return all(is_on and time < 0.5 for time in list_short_reads(net))

    tried = explore(
        PAIR, build_agent(), intercept=True, short_reads=is_on, duration=1, steps=1500, eventually=[are_whole]
    )
    assert ("short_reads" in tried.rates) == is_on
    assert tried.options_off == off
    assert ("Options that were off: short_reads." in str(tried)) != is_on


def test_a_read_returns_what_a_peek_has_shown():
    async def agent(node):
        if node.id == "b":
            await build_agent()(node)
        with socket.socket() as sock:
            sock.setblocking(False)
            await asyncio.get_running_loop().sock_connect(sock, ("b", 7000))
            await asyncio.sleep(0.05)
            return [sock.recv(99, socket.MSG_PEEK).decode(), sock.recv(99).decode()]

    assert Simulation(PAIR, agent, intercept=True, faults={"short_reads": 1}).run().results["a"] == [WORD] * 2


def test_short_reads_need_intercept():
    with pytest.raises(ValueError, match=r"short_reads: .*`intercept`"):
        explore(PAIR, build_agent(), short_reads=True)
    for start, error in ((Simulation, ValueError), (vicinal.run, vicinal.ScenarioError)):
        with pytest.raises(error, match=r"faults.short_reads: .*`intercept`"):
            start(PAIR, build_agent(), faults={"short_reads": 0.5})
