"""Run studies. A study simulates a standing (continuously running) network with inputs from a table, then
checks and summarises the network's decisions.
"""
