"""Rolling restarts of nodes that have an agent of their own: `rosterd roll` and `rosterd watch`.

They get fixes, and no features. Containers are released by a deploy.
"""
