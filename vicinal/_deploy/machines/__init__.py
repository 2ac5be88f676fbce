"""``vicinal deploy machines`` and ``vicinal start``: run a scenario on machines that only have vicinal.

``broker_site`` interprets ``--at``, and ``project`` writes a folder for each process. ``folders`` defines
what such a folder holds. ``agents``, ``recorder`` and ``broker`` each run one kind of folder.
The agents' ``host`` and the recorder's ``session`` keep in step through ``messages``.
"""
