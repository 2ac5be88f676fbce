"""The allocation and tax rules of the unicast, multicast and linear mechanisms."""
