"""Advise a run that has too many processes or connections how to get fewer."""

from vicinal._base.spelling import spell_option, spell_override


def advise_sharing(processes: int) -> str:
    """Name the settings that let the agents of a run with so many processes share more."""
    one_connection = spell_override("broker.connections", "group")
    return f"{spell_option('hosts', 2)} and {one_connection}" if processes > 2 else one_connection
