"""Find the user's modules, copy them with a run, and import them again after an edit.

A stored run, a container and a worker all need the user's files. And Python imports a module only once, so a
notebook that runs a scenario again after an edit would run the old code, but store the new file.

Read ``bundle.py`` first, which collects the files, and then ``reloading.py``. In this package, *the program*
is the user's script, notebook or test that calls vicinal.
"""
