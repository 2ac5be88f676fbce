"""Members of a standing network, which repeats a mechanism every interval and votes on each result.

``member.Member`` is the entry point. The only I/O in this package is the ledger.
``docs/standing-guarantees.md`` describes the protocol and explains why it is safe.
"""
