"""The members of a standing network: long-running agents that run a mechanism once per time interval and
vote on whether to apply each result.

``member.Member`` is the entry point. The only I/O in this package is the ledger.
``docs/operation/standing.md`` lists the guarantees and their assumptions. The reasons follow here.

Decision k is made during one interval, and applies from Unix time ``k * interval``. It redistributes only the
fallback shares of the members that take part, so it needs no quorum and no coordinator. Each part of a split
network makes its own decision, with another ``id`` under the same ``number``.

**Capacity.** A roll call counts the participants and adds their fallback shares into the *pool*, which the
mechanism divides. Each member then *prepares*: it stores the decision, schedules the smaller of its share and
its fallback share, and waits for its disk and its device. A vote collects the shares and any vetoes. A member
raises its limit only after it has received the vote's totals, which exist only once all have voted.

So if some member confirms a decision, all participants have prepared it. Each device is then at or below its
share, and the vote has checked that the shares fit into the pool. Otherwise each device is at or below its
fallback share. No fallback share is in two pools, because no member votes twice on a number. Limits fall at
the start of an interval and rise ``guard`` later, so every decrease precedes the first increase.

This argument needs the fallback shares themselves to fit into the capacity, although a network file may be
old. ``share_history`` ensures that.

**Agreement.** If one member confirms a decision, every participant has its share on disk and none rejects it.
Their verdicts are equal bit for bit. No protocol can tell all of them the outcome by a deadline, because the
last message can be lost. A member therefore keeps asking its neighbours about unconfirmed decisions.

**Accuracy.** For goods and links, ``verdict.error`` bounds the summed distance of the unrounded shares from
the participants' optimum, with utilities capped at any ``price_cap``. A decision falls back if that error
exceeds members x ``step``, so an almost flat utility may need a larger step. Schedules have no such bound.

**Progress.** Without faults, an input takes effect within two intervals plus ``guard``. For that, the
mechanism must finish within an interval, and clocks must agree to both ``guard / 2`` and ``grace``.
Participants fall back if ``verdict.clock_skew`` exceeds ``guard / 2``, but slow messages hide some skew.

A member skips a decision after a restart, or if its clock jumps by more than ``guard``. A clock that is set
back an hour keeps it out for that hour. A member whose device does not acknowledge its newest schedule vetoes
the decision, and the others decide without it until the device answers.

Without fallback shares, only agreement and progress hold, and a confirmed decision is still never revised.
"""
