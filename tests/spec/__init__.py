"""An independent implementation of the formulas in thesis chapter 4, used as the oracle for goods
mechanisms.
"""
