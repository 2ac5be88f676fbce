"""A test helper that checks that asynchronous agents resume correctly from their snapshots."""

from vicinal.broker import codec


def assert_goes_on_from_snapshots(fresh, again, every):
    """Assert that repeatedly restoring agents from snapshots does not change a network's results.

    Args:
        fresh: creates the network, a ``benchmarks.lossy.Lossy``, identically on each call.
        again: takes (agent, snapshot) and returns the resumed protocol.
        every: ticks between restorations.

    Returns:
        The number of agent restorations.
    """
    net, twin, cuts = fresh(), fresh(), 0
    while len(twin.results) < len(twin.says):
        if net.ticks % every == every - 1:
            for i, say in net.says.items():
                if i not in net.results and say.snapshot is not None:
                    protocol = again(i, codec.unpack(codec.pack(say.snapshot)))
                    first = next(protocol)
                    assert codec.pack(first.body) == codec.pack(say.body)
                    assert (dict(first.to), first.kind, first.report) == (dict(say.to), say.kind, say.report)
                    net.protocols[i], net.says[i] = protocol, first
                    cuts += 1
        net.step()
        twin.step()
    assert net.results == twin.results
    return cuts
