"""The process that runs one or more agents, connects them to the broker and reports their progress and
results.
"""
