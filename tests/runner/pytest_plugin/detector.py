"""An asynchronous leader election by heartbeats, as a bare protocol and as a mechanism."""

from dataclasses import dataclass

from vicinal.mechanisms import AgentResult, Column, Mechanism, OutcomeSpec, Say

RULES = {"ticks": 60, "timeout": 20}


def detector(config):
    """Return the largest id whose heartbeat has advanced recently."""
    me, rules = config.agent, config.rules
    beats, seen = {}, {}
    for tick in range(rules["ticks"]):
        beats[me], seen[me] = tick + 1, tick
        heard = yield Say(tuple(sorted(beats.items())), kind="beat", record={"known": len(beats)})
        for message in heard.messages.values():
            for agent, count in message:
                if count > beats.get(agent, -1):
                    beats[agent], seen[agent] = count, tick
    return max(agent for agent in beats if tick - seen[agent] <= rules["timeout"])


@dataclass(frozen=True, kw_only=True)
class Elected(AgentResult):
    leader: float


def elect(config, resume=None):
    leader = yield from detector(config)
    return Elected(leader=float(leader[1:]))


class Election(Mechanism):
    protocols = dict.fromkeys(("rounds", "free"), f"{__name__}:elect")
    outcome = OutcomeSpec(allocation=Column("leader"), payment=None)

    def rules(self, spec):
        return {**super().rules(spec), **RULES}
