"""The distributed protocol of the network mechanisms. It replaces the central coordinator that the
published mechanisms assume.
"""
