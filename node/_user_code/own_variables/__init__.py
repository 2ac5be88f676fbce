"""Give each agent its own variables, also where several agents run in one process.

In a deployment, each agent has its own globals, class attributes and closures. In one process they would
share them, and a test could pass only because one agent sees what another has written.

Copying the code would break ``isinstance`` and ``is`` between agents, messages and conditions. So the code is
shared, and each agent gets a copy of the values that can change. Its copies are swapped into the variables
before each *step*, in which it runs until it next waits, and swapped out afterwards. Code that reaches
nothing changeable pays nothing per step.

Read ``variables.py`` first, which decides what to copy. It relies on these modules:

- ``handles.py`` lists the variables, and ``uses.py`` finds out what the code does with each.
- ``copies.py`` makes the copies, and ``current.py`` swaps them in.

``watching.py`` asks the user to declare a variable if it is unclear whether agents are meant to share it.
It also asks about a monitor in the agents' inputs, whose changes ``inputs.py`` finds.

In this package, an *address* is an object's ``id``, and a *label* is a variable's name in notices.
"""
