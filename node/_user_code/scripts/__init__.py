"""Handle the code of a script or notebook: copy it to other processes, digest it, or write it as a module."""
