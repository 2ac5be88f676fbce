"""Run one member of a standing network over MQTT, on behalf of its owner."""
