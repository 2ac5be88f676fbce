"""Run agents in operating-system processes: launch and monitor them, inject faults and restart them."""
