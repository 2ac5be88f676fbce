"""The agents' protocols for VCG payments. ``vicinal.mechanisms.vcg`` defines their claims and taxes."""
