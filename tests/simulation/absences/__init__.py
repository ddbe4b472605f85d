"""Histories of long absences, new addresses and twins.

The law: a minute after the last fault has ended, exactly the living members serve.

`gossip` is Serf, which forgets members. `machines` has what rosterd runs beside each agent, and `histories` the faults
and the law. The daemon's loop, its memory of missing machines, a host's peers and the rule for twins are the product's
own code. `rejoin.sh` is a model, with the script's own pauses.
"""
