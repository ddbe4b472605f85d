"""What the hosts have of a project: its history, its ledger and its containers."""
