"""Find the variables that the agents' code mentions, and compare their values.

A variable outside the agents can make a result depend on how they are run: agents in one process share it,
and another process imports its module again and may get another value. To notice either, vicinal must know
which variables the code reaches, and whether two values are equal, without running the user's code.

Read ``variables.py`` first, which finds the variables. ``contents.py`` lists what a value holds,
``digests.py`` hashes it, and ``comparison.py`` compares the hashes of two processes. The package
``own_variables`` builds on these to give each agent its own copies.
"""
