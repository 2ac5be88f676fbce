"""Many agents and links of the trading post as one program.

Every function here is its namesake of the folder above for all of them at once, with the same operations in
the same order, and so the same bits. The reasons and guarantees stand there. ``block`` is what is played.
"""
