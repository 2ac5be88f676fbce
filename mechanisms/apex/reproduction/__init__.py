"""The examples of the APEX paper, its Theorem 5 on random instances, and measured distances and regrets."""
