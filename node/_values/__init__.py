"""A user's values: how they travel in messages, inputs, results and stores, and keep their types.

``instances`` has the one table of types, and takes any value apart. Three forms are built on it:

- ``encoder`` and ``decoder``: the form for MessagePack, in messages, stores, snapshots and histories.
- ``typed_json``: the form of inputs in a scenario, which users read and override.
- ``plain``: a result as the plain data that tables and checks read, with the types that this loses.
"""
