"""Reproduction of the table and figures in section 5.2 of the thesis with vicinal's agents.

``cases`` lists the runs, ``lockstep_run`` executes them and ``curve`` stores the results. From the stored
curves alone, ``figures`` draws the plots and ``claims`` compares them with the values in ``published``.
"""
