"""Start a process, by forking or as a new interpreter, within the limits of the operating system."""
