"""Carry a user's values through messages, inputs, results and stores without losing their types.

MessagePack and JSON know few types. A tuple would come back as a list, an integer key as a string, and a
dataclass not at all. Pickle keeps types, but lets the sender run code in the receiver. So values are taken
apart into plain data with tags that name their types. A value *travels* if it arrives as an equal value of
the same type.

Read ``instances.py`` first. It has the one table of types, and takes any value apart. Three forms build on
it:

- ``encoder.py`` and ``decoder.py``: the form for MessagePack, in messages, stores, snapshots and histories.
- ``typed_json.py``: the form of the inputs in a scenario, which users read and override.
- ``plain.py``: a result as the plain data that tables and checks read, with a note of the lost types.
"""
