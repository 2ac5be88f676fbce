"""Scenarios whose agents are ``async def`` functions: the mechanism, and its runs, checks and searches."""
