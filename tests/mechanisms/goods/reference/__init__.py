"""An independent implementation of the formulas in chapter 4 of Sinha's thesis. Tests compare vicinal's
mechanisms for private and public goods with it.
"""
