"""Check the guarantees of standing networks under random faults and owners' mistakes, in virtual time.

Half of the networks have keys, and a broker that alters and replays their messages. A trial depends only on
its seed, so a long series can be run in parts.

python -m benchmarks.standing_faults [--seeds 1000] [--first 0]
python -m benchmarks.standing_faults --memory 10000
"""

import argparse
import gc
import random
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks.standing_audit import Audit
from vicinal._standing.files.network import NetworkFile, parse_network
from vicinal._standing.files.series import choose_series
from vicinal._standing.member.ledger import Ledger
from vicinal._standing.study.network import VirtualStandingNetwork
from vicinal.node._privacy.keys import SecretKey

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from vicinal._standing.member.decision import Decision

# The kinds of network that successive seeds cycle through. Kinds that are faster to simulate are listed more
# often.
_GOODS = ("summary", "private-goods", "several-goods")
KINDS = (*_GOODS, "unicast", "convex", *_GOODS, "summary", "cars")
INTERVAL, GUARD, STEP = 30.0, 4.0, 0.001
START = 1_800_000_000 - INTERVAL / 2
# Faults are injected for FAULTY intervals. The network must recover within the following CALM intervals.
FAULTY, CALM = 7, 4
# The capacity that a trial leaves unassigned at first.
SPARE = 1.0
FOUNDERS, NEWCOMER = "abcd", "e"
# The power below which the chargers of the kind "cars" pause.
MIN_POWER = 4.14
PUBLIC_KEYS = {name: SecretKey.generate().public for name in FOUNDERS + NEWCOMER}


def build_network(
    kind: str,
    edges: Sequence[Sequence[str]],
    shares: dict[str, float],
    total: float | None = None,
    **keys: object,
) -> NetworkFile:
    """Return a network with these fallback shares, the amounts that members may use without a decision. The
    capacity ``total`` defaults to their sum, and ``keys`` are further keys of the network file.
    """
    members, total = list(shares), total or sum(shares.values())
    tables: dict[str, Any] = {
        **keys,
        "topology": {"nodes": members, "edges": [list(edge) for edge in edges if set(edge) <= set(members)]},
        "decisions": {"interval": INTERVAL, "guard": GUARD, "grace": 3.0, "step": STEP},
        "fallback": shares,
        "environment": {"capacities": [total]},
        "mechanism": {"name": kind},
    }
    if kind == "several-goods":
        tables["mechanism"]["name"] = "summary"
        tables["environment"] = {"capacities": [total, 2 * total]}
        tables["fallback"] = {member: [share, 2 * share] for member, share in shares.items()}
    elif kind == "unicast":
        spur = sorted({*edges[0], *edges[1]})  # three consecutive members, who share a second link
        links = {"trunk": {"capacity": total, "agents": members}, "spur": {"capacity": 3, "agents": spur}}
        tables["environment"] = {"kind": "network", "links": links}
        tables["fallback"] = {m: {"trunk": x, "spur": float(m in spur)} for m, x in shares.items()}
    elif kind in ("convex", "cars"):
        del tables["mechanism"]
        tables["environment"] = {"kind": "convex", "periods": 3, "limits": {"feeder": {"upper": total}}}
        tables["environment"] |= {"tariff": 0.3, "price_cap": 0.5} if kind == "cars" else {}
    return parse_network(Path("campaign.toml"), tables)


def draw_input(kind: str, rng: random.Random, now: float) -> dict[str, Any]:
    """Return a random private input."""
    if kind == "unicast":
        return {"family": "log", "w": rng.uniform(1, 8)}
    if kind in ("convex", "cars"):
        periods = rng.randint(3, 7)
        energy = rng.uniform(0.5, 5) * periods * INTERVAL / 3600
        depart = now + (periods + 1) * INTERVAL
        car = {"device": "vehicle", "power": 11.0, "energy": energy, "depart": depart}
        return car | ({"min_power": MIN_POWER} if kind == "cars" else {"quadratic": 0.05})
    goods = range(2 if kind == "several-goods" else 1)
    return {"theta": [-rng.uniform(0.3, 1) for _ in goods], "sigma": [rng.uniform(1, 14) for _ in goods]}


class Trial:
    """One simulation, generated from a seed: a random network, its faults, the operator's changes and the
    owners' mistakes.
    """

    def __init__(self, seed: int) -> None:
        self.kind, self._rng = KINDS[seed % len(KINDS)], random.Random(seed)
        rng = self._rng
        self.counts: Counter[str] = Counter()
        self._encrypted = rng.random() < 0.5
        self._masked = self._encrypted and self.kind == "summary" and rng.random() < 0.5
        self.counts.update({"with keys": self._encrypted, "with masks": self._masked})
        self._delivered: dict[str, list[bytes]] = defaultdict(list)  # by topic
        self._loss, self._device_loss = rng.choice((0, 0, 0.02, 0.1)), rng.choice((0, 0.1, 0.4))
        self._skew = GUARD * rng.choice((0.05, 0.45, 0.45, 0.999))
        self._calm_at = START + FAULTY * INTERVAL
        self._cut: dict[tuple[str, str], float] = {}  # (sender, receiver) -> the time when the link heals
        order = rng.sample(FOUNDERS, len(FOUNDERS))
        self._edges = [(order[k - 1], order[k]) for k in range(rng.choice((0, 0, 1)), len(order))]
        self._edges += [(NEWCOMER, other) for other in rng.sample(FOUNDERS, rng.randint(1, 2))]
        self._shares = dict(zip(FOUNDERS, rng.sample((0.0, 3.0, 3.0, 6.0), 4), strict=True))
        self._capacity = sum(self._shares.values()) + SPARE
        self._files: list[NetworkFile] = []  # every revision
        self._turn_seconds = 0.0
        self._draw_turns()
        self._publish_file()
        self._backups: dict[str, Ledger] = {}
        self._resources = ExitStack()
        # Keep every private input so that decisions can be checked later. The key is the member's name for an
        # initial input, and a unique tag for an update.
        self._inputs = {name: draw_input(self.kind, rng, START) for name in FOUNDERS + NEWCOMER}
        self.network = VirtualStandingNetwork(
            self._file.config, {}, start=START, seed=seed, fate=self._deliver
        )
        if self._encrypted:
            self.network.tamper = self._tamper
        self._audit = Audit(self.network)

    def run(self) -> list[str]:
        """Simulate the trial and return the violations of any guarantee."""
        with self._resources, self.network as network:
            for name in FOUNDERS:
                self._hand_over_file(name)
            for action in 10 * [self._change_input] + [self._inject_fault]:
                self._schedule(FAULTY * INTERVAL, action)
            for last in (1, 3, FAULTY - 1):
                self._schedule(last * INTERVAL, self._change_network_file)
            for name in FOUNDERS:
                self._schedule(3 * INTERVAL, partial(self._back_up, name))
            # Two mistakes only, because the guarantee assumes that no majority loses its ledgers.
            for earliest in (1, FAULTY - 2):
                network.call_at(
                    START + self._rng.uniform(earliest, FAULTY - 1) * INTERVAL, self._make_mistake
                )
            network.run_until(self._calm_at)
            for name in self._shares:
                self._hand_over_file(name)
            for site in network.sites.values():  # resynchronise the clocks
                site.skew = min(site.skew, 0.45 * GUARD)
                site.device.apply_current_limit()
            network.run(CALM)
            folder = Path(self._resources.enter_context(tempfile.TemporaryDirectory()))
            settlement = self._audit.settle(folder)
            self.counts["rebuilt rows"] += sum(rows.count for rows in settlement.rebuilt)
            return [
                *self._audit.find_violations(),
                *self._audit.check_settlement(settlement),
                *self._check_results(),
            ]

    def _schedule(self, within: float, action: Callable[[], object]) -> None:
        """Run an action at a random time in the next ``within`` seconds, but no later than the end of the
        period of faults.
        """
        self.network.call_at(min(self.network.now + self._rng.uniform(0, within), self._calm_at), action)

    def _deliver(self, rng: random.Random, src: str, dst: str, topic: str, _: float) -> Sequence[float]:
        now, delay = self.network.now, rng.uniform(0.0005, 0.01)
        if now >= self._calm_at:
            return (delay,)
        if not topic.startswith("schedule"):
            if topic.endswith("/say") and rng.random() < 0.015 and self._is_voting(src):
                self._schedule(0.02, self._inject_fault)
            cut = src != dst and now < self._cut.get((src, dst), 0)
            return () if cut or rng.random() < self._loss else (delay,)
        if topic == "schedule" and rng.random() < 0.02:
            self._schedule(0.1, self._inject_fault)
        if now < self._cut.get((src, src), 0) or rng.random() < self._device_loss:
            return ()
        return (delay, rng.uniform(0, 2 * INTERVAL)) if rng.random() < 0.2 else (delay,)

    def _tamper(self, receiver: str, topic: str, payload: bytes) -> Sequence[bytes]:
        """Alter some messages, and replay earlier ones on their own topic or on another."""
        rng, earlier = self._rng, self._delivered[topic]
        earlier.append(payload)
        if self.network.now >= self._calm_at or rng.random() > 0.05:
            return (payload,)
        self.counts["forged messages"] += 1
        position = rng.randrange(len(payload))
        flipped = bytes([payload[position] ^ 1 << rng.randrange(8)])
        forged = rng.choice(
            (
                payload[:position] + flipped + payload[position + 1 :],
                payload[:position],
                rng.choice(earlier),
                rng.choice(earlier[-10:]),
                rng.choice(rng.choice(list(self._delivered.values()))),
            )
        )
        return rng.choice(((forged,), (forged, payload), (payload, forged)))

    def _is_voting(self, name: str) -> bool:
        return any(entry.status == "unconfirmed" for entry in self.network.sites[name].ledger.latest())

    def _inject_fault(self) -> None:
        rng, network = self._rng, self.network
        name = rng.choice(list(network.sites))
        duration = INTERVAL * rng.choice((0.02, 0.5, 2.5))
        fault = rng.choice(("crash", "crash", "partition", "one-way cut", "silent device", "full disk"))
        self.counts["faults"] += 1
        if fault == "crash":
            network.crash(name)
            self._schedule(duration, partial(network.restart, name))
        elif fault == "full disk":
            network.sites[name].disk_full = True
            self._schedule(duration, partial(setattr, network.sites[name], "disk_full", False))
        else:
            side = {name, rng.choice(FOUNDERS)}
            links = [(i, j) for i in network.sites for j in side if i not in side]
            links += [(j, i) for i, j in links] if fault == "partition" else []
            self._cut |= dict.fromkeys(
                [(name, name)] if fault == "silent device" else links, network.now + duration
            )

    def _change_input(self) -> None:
        tag = str(len(self._inputs))
        self._inputs[tag] = draw_input(self.kind, self._rng, self.network.now)
        self.network.set_input(self._rng.choice(list(self.network.sites)), {**self._inputs[tag], "tag": tag})

    def _change_network_file(self) -> None:
        """Swap two fallback shares, assign or withdraw the spare capacity, change the turns, or add or remove
        the member ``NEWCOMER``. Most members receive the new file, each at its own random time.
        """
        shares, (first, second) = self._shares, self._rng.sample(FOUNDERS, 2)
        change = self._rng.choice(("swap", "swap", "swap", "spare", "spare", "turns", "newcomer", "newcomer"))
        if change == "swap":
            shares[first], shares[second] = shares[second], shares[first]
        elif change == "spare":
            unassigned = self._capacity - sum(shares.values())
            shares[first] = shares[first] + unassigned if unassigned else max(0.0, shares[first] - SPARE)
        elif change == "turns":
            self._draw_turns()
        elif shares.pop(NEWCOMER, None) is None:
            shares[NEWCOMER] = 0.0
        self._publish_file()
        for name in shares:
            if self._rng.random() < 0.9:
                self._schedule(INTERVAL, partial(self._hand_over_file, name))

    def _draw_turns(self) -> None:
        # The members of a unicast network differ in their links, so their shares are not equal.
        self._turn_seconds = INTERVAL * self._rng.choice((0, 1, 2)) * (self.kind != "unicast")
        self._turn_order = self._rng.sample(FOUNDERS, len(FOUNDERS))

    def _publish_file(self) -> None:
        """Write the next revision of the network file, as the operator's commands would."""
        keys: dict[str, object] = {"revision": len(self._files)}
        group = [name for name in self._turn_order if self._shares[name] == 3.0]
        if self._turn_seconds and len(group) > 1:
            keys["turns"] = {"every": self._turn_seconds, "groups": [group]}
            self.counts["files with turns"] += 1
        if self._encrypted:
            keys["keys"] = {name: PUBLIC_KEYS[name] for name in self._shares}
        if self._masked:
            keys["privacy"] = {"sums": "masked", "min_participants": 3}
        build = partial(build_network, self.kind, self._edges, dict(self._shares), self._capacity, **keys)
        file = build()
        if self._files:
            old = self._file.config
            series = choose_series(old, file.config, had_key=old.declared_series is not None)
            file = build(series=series) if series else file
        self._files.append(file)
        self._file: NetworkFile = file

    def _back_up(self, name: str) -> None:
        path = Path(self._resources.enter_context(tempfile.TemporaryDirectory()), "backup.sqlite")
        self.network.sites[name].ledger.copy_as_backup(path)
        self._backups[name] = self._resources.enter_context(Ledger.open(path, self._file.config, name))

    def _make_mistake(self) -> None:
        """Restart a member with a new ledger, its backup or its own ledger, and with any network file. Prefer
        the member and the file that would claim most beyond the present share.
        """

        def overclaim(name: str, file: NetworkFile) -> float:
            return max(file.config.holding_of(name).amount) - max(self._file.config.holding_of(name).amount)

        rng, choices = self._rng, [(name, file) for name in FOUNDERS for file in self._files]
        rng.shuffle(choices)
        name, file = max(choices, key=lambda each: overclaim(*each)) if rng.random() < 0.75 else choices[0]
        site = self.network.sites[name]
        self.network.crash(name)
        mistake = rng.choice(("lost disks", "lost disks", "restored backups", "restored backups", None))
        if mistake == "restored backups" and name not in self._backups:
            mistake = "lost disks"
        if mistake is not None:
            self.counts[mistake] += 1
            self._audit.lost.append((name, self._resources.enter_context(site.ledger)))
            restored = mistake == "restored backups"
            site.ledger = self._backups.pop(name) if restored else Ledger.open(None, site.config, name)
        self.counts["old files"] += file is not self._file
        self.network.reload(name, file.config, file.pool(name, self._inputs[name]))
        self._schedule(INTERVAL * rng.choice((0.02, 0.5)), partial(self.network.restart, name))

    def _hand_over_file(self, name: str) -> None:
        if name not in self._shares:
            return
        config, pool = self._file.config, self._file.pool(name, self._inputs[name])
        if name in self.network.sites:
            self.network.reload(name, config, pool)
        else:
            self.network.add(
                name, config, pool, skew=self._skew * self._rng.choice((0, self._rng.random(), 1))
            )
            self.network.sites[name].write_delay = self._rng.choice((0.001, 0.02, 0.2))

    def _check_results(self) -> Iterator[str]:
        for name in self._shares:
            last = self.network.sites[name].ledger.get(
                self.network.config.decision_number_at(self.network.now)
            )
            if last is None or last.status != "confirmed" or last.members != len(self._shares):
                yield f"progress: {name} has not recovered: {last and last.reason}"
            elif last.fallback != self._file.config.holding_of(name).amount_in(last.number):
                yield f"progress: {name} holds {last.fallback} instead of its fallback share"
        for group in self._audit.list_confirmed():
            self.counts["confirmed"] += 1
            self.counts["learnt late"] += sum(entry.late for entry in group.values())
            self.counts["not learnt"] += sum(entry.status == "unconfirmed" for entry in group.values())
            if "theta" in self._inputs["a"]:
                yield from self._check_accuracy(group)
            for entry in group.values() if self.kind == "cars" else ():
                (share,) = entry.share or ()
                self.counts["charging"] += share > 0
                if 0 < share < MIN_POWER:
                    yield f"minimum power: {entry.id} gives a car {share}"

    def _check_accuracy(self, group: dict[str, Decision]) -> Iterator[str]:
        """Compare a decided allocation of goods with the optimum for the members that took part. The
        optimum is found by bisection on the price.
        """
        entries = list(group.values())
        inputs = [self._inputs[entry.tag or name] for name, entry in group.items()]
        theta, sigma = (np.array([own[key] for own in inputs]) for key in ("theta", "sigma"))
        pool = np.sum([entry.fallback for entry in entries], axis=0)
        low, high = np.zeros(len(pool)), sigma.max(axis=0)
        for _ in range(60):
            price = (low + high) / 2
            optimum = np.maximum((price - sigma) / (2 * theta), 0)
            low, high = np.where(optimum.sum(axis=0) > pool, (price, high), (low, price))
        bound = next(entry.verdict for entry in entries if entry.verdict)["error"] + 1e-12
        exact = [(entry.result or {})["allocation"] for entry in entries]
        if np.abs(optimum - exact).sum(axis=0).max() > bound:
            yield f"accuracy: the error of {entries[0].id} exceeds its bound of {bound}"
        if np.abs(optimum - [entry.share for entry in entries]).max() > bound + STEP:
            yield f"accuracy: a share of {entries[0].id} is off by more than a step"


def run_campaign(seeds: range) -> int:
    """Print each violation and the totals for each kind of network. Return the number of violations."""
    totals: dict[str, Counter[str]] = defaultdict(Counter)
    for done, seed in enumerate(seeds, 1):
        began, trial = time.process_time(), Trial(seed)
        violations = trial.run()
        for violation in violations:
            print(f"seed {seed} ({trial.kind}): {violation}", flush=True)
        milliseconds = round(1000 * (time.process_time() - began))
        totals[trial.kind].update(
            {"seeds": 1, "violations": len(violations), **trial.counts, "CPU ms": milliseconds}
        )
        if done % 50 == 0:
            print(f"{done} of {len(seeds)} seeds", file=sys.stderr, flush=True)
    for kind, counts in totals.items():
        print(f"{kind}: " + ", ".join(f"{name} {count}" for name, count in counts.items()))
    return sum(counts["violations"] for counts in totals.values())


def measure_memory(decisions: int) -> None:
    """Print the memory use of a network of three members that store their ledgers on disk. An input
    changes before every decision.
    """
    rng, file = random.Random(0), build_network("summary", ["ab", "bc", "ca"], dict.fromkeys("abc", 3.0))
    pools = {name: file.pool(name, draw_input("summary", rng, START)) for name in "abc"}
    statuses: Counter[str] = Counter()
    with (
        tempfile.TemporaryDirectory() as folder,
        VirtualStandingNetwork(file.config, pools, start=START, folder=Path(folder)) as network,
    ):
        network.on_decision = lambda name, decision: statuses.update([decision.status] * (name == "a"))
        for done in range(1, decisions + 1):
            network.set_input(rng.choice("abc"), draw_input("summary", rng, START))
            network.run(1)
            if done % max(1, decisions // 10) == 0:
                gc.collect()
                status = Path("/proc/self/status").read_text(encoding="utf-8")
                print(
                    f"{done} decisions, {statuses['confirmed']} confirmed: {sys.getallocatedblocks()} Python "
                    f"blocks, {int(status.split('VmRSS:')[1].split()[0]) / 1024:.1f} MiB resident, "
                    f"{Path(folder, 'a', 'ledger.sqlite').stat().st_size // done} ledger bytes per decision",
                    flush=True,
                )


def main() -> int:
    """Run the benchmark that the command line selects."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seeds", type=int, default=1000, help="the number of trials")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--memory", type=int, metavar="DECISIONS", help="measure memory instead")
    options = parser.parse_args()
    if options.memory:
        measure_memory(options.memory)
        return 0
    return int(run_campaign(range(options.first, options.first + options.seeds)) > 0)


if __name__ == "__main__":
    sys.exit(main())
