"""The driver, which connects a protocol to the network: rounds, ticks, epochs, presence and durability."""
