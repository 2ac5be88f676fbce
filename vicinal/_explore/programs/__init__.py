"""Run a whole, unchanged program as an agent of a simulation. This package implements ``run_program``.

A program expects a process of its own: it starts threads, blocks, changes globals such as ``sys.argv``, and
exits. But a simulation runs all agents in one thread and in virtual time, and must be able to crash and
replay them. So this package simulates the process. The program's threads become greenlets, and its globals
are swapped in whenever one of them runs.

Read ``running.py`` first, then ``program.py`` and ``threads.py``. Three terms recur:

- An *execution* lasts from the launch of a program to its exit or crash. A restart begins a new one.
- A *step* lasts from the moment when a thread resumes until it next waits.
- The *test* is the code that runs the simulation, and owns the real process.

Only this package needs the extra ``programs``.
"""
