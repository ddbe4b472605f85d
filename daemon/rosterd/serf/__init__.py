"""The local Serf agent, through `serf_rpc`: subscription, seeds, anti-entropy, queries, node states and keys."""
