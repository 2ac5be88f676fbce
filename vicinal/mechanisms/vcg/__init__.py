"""VCG payments, which replace the tax of a market mechanism so that no false input pays.

Agent j has the utility v_j and the endowment e_j, and gets x_j. Its *claim* at the prices q is what it would
gain by trading from its endowment, and agent i's tax is the smallest sum of the others' claims::

    c_j(q) = max_y [v_j(y) - q . (y - e_j)] - v_j(x_j)        t_i = min_q sum_{j != i} c_j(q)

Prices have the sign that their limit allows, and are at most ``price_cap`` in magnitude. By duality, i's
payoff is the welfare minus the others' best welfare with their own endowments, if they may exceed a limit at
``price_cap`` a unit. For a public good, c_j(y) = v_j(y) - v_j(x) at the level y, and the tax is the largest
sum of the others' claims, which is Clarke's tax.

The market runs unchanged. Goods then refine a shared grid of prices until each tax is known to the tolerance
times the others' mean stake, |v(x) - v(0)| + |p x|. Links and devices solve the market without each agent.
Each mechanism adds its claims in ``_protocol/vcg.py`` and its central solves in ``_evaluation/vcg.py``.
"""
