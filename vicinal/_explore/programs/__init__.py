"""``run_program``: a whole program as an agent. Only this folder needs the extra ``programs``."""
