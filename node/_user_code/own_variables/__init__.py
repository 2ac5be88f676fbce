"""Give each agent its own variables, also where several agents run in one process.

Code is never copied, so ``isinstance`` and ``is`` hold between agents, messages and conditions. Instead,
``variables.py`` sorts the variables that the agents' code mentions, and those that can change are swapped in
around each step of an agent. Code that reaches nothing that can change pays nothing per step.
``watching.py`` asks the user about a copy that agents change while something else could look at it.
"""
