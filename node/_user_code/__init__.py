"""Make a user's code behave the same in one process, in many processes, and in containers.

Users pass ordinary functions and classes, from modules, scripts and notebooks. But another process cannot
import a notebook's function, and misses what the program has assigned since its import. And agents in one
process share globals that would be separate in a deployment. This package closes those gaps.

Read ``imports.py`` first, which turns a name ``module:name`` into an object. Then go by the problem:

- ``modules``: which files does a scenario need, and have they been edited?
- ``scripts``: how does the code of a script or notebook reach another process?
- ``shared_state``: which variables does the agents' code mention, and do their values differ?
- ``own_variables``: how does each agent in one process get its own copy of them?
- ``patches``: would another process call the real function behind a test's patch?
- ``classes.py``: how does the receiver of a message find the class of an instance in it?

These terms recur:

- *The program* is the user's script, notebook or test, and a *call* is its call of a public function of
  vicinal, such as ``run``.
- An *entry point* is a function or class that the user has given as an agent's code.
- An *address* is an object's ``id``, and a *digest* is a hash of a value's contents.
- A *recipe* is what ``__reduce__`` returns: the instructions by which ``pickle`` rebuilds an object.

A function whose docstring says "Pickles refer to this" is called by name while a copy is unpickled.
"""
