"""``vicinal check``: verify a finished run from its stored data and its scenario.

A run that passes its other checks also compares each agent's reported outcome with what the mechanism's rules
give, because a wrong tax can leave every guarantee intact. The relative tolerance is 1e-9. For goods it is
``stopping.tolerance``, and for asynchronous trading its square root. The check ``reported-results`` is listed
only after a mismatch.

``replay`` compares bundled mechanisms bit for bit, and the user's code to a relative 1e-9. It uses as many
BLAS threads as the run had. ``stored-result`` runs only if no other check fails.

A check that needs the result of an agent that died before it reported is "not checked". It still fails if no
missing result could mend it.
"""
