"""The values of ``AgentDriver.state``. Their transmitted forms are in ``vicinal.node._driver.status``."""

JOINING, PLAYING, LINGERING, GONE = "joining", "playing", "lingering", "gone"
