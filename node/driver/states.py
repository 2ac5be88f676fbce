"""The values of ``Agent.state``. Their transmitted forms are in ``vicinal.node.driver.status``."""

JOINING, PLAYING, LINGERING, GONE = "joining", "playing", "lingering", "gone"
