"""Run one member of a standing network over MQTT, on behalf of the member's owner. A standing network runs
indefinitely and makes one joint decision in each time interval.
"""
