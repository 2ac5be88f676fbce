"""Handle the code of a script or notebook, which other processes cannot import.

Three features need such code outside the process that defined it. Each has a file to read first:

- Agents' processes and workers get a pickle of it: ``copying.py``.
- ``vicinal.compose`` writes it as a module for containers: ``source_module.py``.
- A sweep must notice if the code has changed before it reuses earlier results: ``code_digest.py``.

A *live* value is the object that a variable holds now, as opposed to what its source text would give.
"""
