"""Everything that runs on a node, and the rules that nodes and balancers share. README.md lists the modules.

It needs only the standard library, because a web node has no other packages. `registrar` needs Docker's too.
"""
