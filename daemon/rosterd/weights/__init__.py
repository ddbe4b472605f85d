"""Each server's effective state and weight, with the reason. Pure.

`effective.weigh` is the one function from facts to weights. The other modules have the rule of one feature each, and
none of them sets a weight.
"""
