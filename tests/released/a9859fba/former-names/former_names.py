"""An agent that uses fields which 0.23.0 has renamed."""

from vicinal import Say


def largest(config):
    heard = yield Say(config.utility)
    return max(config.utility, *heard.said.values())
