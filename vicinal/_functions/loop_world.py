"""A world and its agents in ``one_loop``, where a round is also plain if all agents act, or all read.

An unusual action or reading leaves its round to ``BlockMembers``, as does a wrapper such as ``together``.
"""

from typing import TYPE_CHECKING, Any

from vicinal._functions.loop_agent import LoopAgent, is_plain
from vicinal._functions.world import BOTH_ROUNDS, InspectedSay, OrdinaryReadings, adapt_to_world
from vicinal.node._values.decoder import decode_if_tagged
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol._rules.world import ACT_KIND, ANY_KIND, READ_KIND, WORLD

if TYPE_CHECKING:
    from vicinal._functions.loop_agent import Island
    from vicinal._functions.world import WorldAccess
    from vicinal.node.protocol import AgentConfig
    from vicinal.node.protocol._rules.links import AgentLinks

READING = InspectedSay(kind=READ_KIND)
_SILENT_WORLD = Say(kind=ANY_KIND)


class ActingAgent(LoopAgent):
    """An agent with a world. In the two rounds of an ordinary action, its stage is the kind of the round.

    If the first of them is plain, its function is resumed only after the second.
    """

    def __init__(self, island: Island, links: AgentLinks | None, config: AgentConfig, resume: object) -> None:
        super().__init__(island, links, config, resume)
        self._world: WorldAccess = config.world
        self._say = self._ordinary_say = InspectedSay()
        self._acting = InspectedSay(kind=ACT_KIND)

    def count_acting_round(self, round_: int) -> None:
        """Do as ``post`` for a plain round in which all act or all read."""
        adapter = self.adapter
        # The links must count this round, in which they stand still.
        self._log.add_costs(round_, 0, 0, None if adapter.links is None else self._say)
        if adapter.settling is not None:
            adapter.settling.take_parts({})

    def hand_over_action(self) -> tuple[Any]:
        """Return the message for the world. This takes the place of ``step`` in a plain round of actions."""
        self._say = READING
        self.stage = READ_KIND
        message: tuple[Any] = decode_if_tagged(self._acting.to[WORLD])
        return message

    def step(self, heard: Heard | None) -> Say:
        """Do as ``LoopAgent.step``, but leave it to the caller to complete an ``InspectedSay``."""
        world = self._world
        shown: object
        if self._say is not READING:
            shown = self._collect() if heard is None else self.adapter.show(heard)
        elif heard is None:
            world.reading = decode_if_tagged(self._island.mail.readings[self._id])[0]
            self.adapter.packer.heard = None
            shown = BOTH_ROUNDS
        else:
            self.adapter.show(heard)
            shown = BOTH_ROUNDS
        say = self._gradients.step(self.protocol, shown)
        if world._is_idle():
            if is_plain(say) and self._take_ordinary(say):
                return self._say
        elif self._take_action(say):
            return self._say
        return self._address(self._prepare(say))

    def complete_message(self) -> Say:
        if self._say is self._ordinary_say:  # it may get the validator of `all_settled`
            return adapt_to_world(super().complete_message(), self._world)
        links = self.adapter.links
        return self._say if links is None else links.send(self._say, self.protocol)

    def _take_action(self, yielded: Say) -> bool:
        """Make an action this round's message, and return True. Do nothing unless it is ordinary."""
        rule = self.adapter.settling
        if rule is not None and rule.is_undecided:
            return False
        message = self._world._take_ordinary_action(self.protocol, yielded)
        if message is None:
            return False
        self._say = say = self._acting
        say.to = {WORLD: message}
        say.record = (
            None if yielded.record is None else self._measurements.flatten(yielded.record, self.protocol)
        )
        self.stage = ACT_KIND
        self.accepts = self.accepts_direct = None
        self._waited = 0
        return True

    def _address(self, say: Say) -> Say:
        say = super()._address(say)
        if not self._world._is_idle():  # `run_in_world` adds the action to a copy of the message
            self.stage = None
        return say


class LoopWorld(LoopAgent):
    """The world. Its stage is ``ANY_KIND`` while it is silent, and ``READ_KIND`` with ordinary readings."""

    _skipped = 0  # the plain rounds without actions that ``step_world`` has not yet been told of

    def post(self, kind: str) -> None:
        """Do nothing, because the world is silent in a round of gossip, and has no costs."""

    def step(self, heard: Heard | None) -> Say:
        """Do as ``FunctionAgent.step``, or without ``heard``, take the actions from the mail."""
        adapter = self.adapter
        if heard is not None:
            shown = adapter.show(heard)
        elif actions := self._island.mail.actions:
            shown = adapter.packer.heard = Heard({}, actions)
        else:
            self._skipped += 1
            self.stage = ANY_KIND
            return _SILENT_WORLD
        shown.skipped = self._skipped
        self._skipped = 0
        say = self._gradients.step(self.protocol, shown)
        if type(say.report) is not OrdinaryReadings:
            self.stage = None if say.to else ANY_KIND
            return self._translate(self._prepare(say))
        ids = adapter.nodes.ids
        say.to = {ids[node]: message for node, message in say.report.by_agent.items()}
        say.record = None if say.record is None else self._measurements.flatten(say.record, self.protocol)
        adapter.packer.sent = None  # an ordinary message is no sign of divergence
        self.stage = READ_KIND
        return say
