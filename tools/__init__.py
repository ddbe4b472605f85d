"""Programs that make files of the product from its code, or measure and try the product. Each runs by itself.

- `python -m tools.generated_docs`  writes the generated documents: settings, metrics, OpenAPI, manual page, diagrams
- `python -m tools.dist`            builds the wheels of rosterd and of its Serf client into dist/
- `python -m tools.dashboard`       writes the dashboard for Grafana
- `python -m tools.screenshots`     takes the pictures of the page, of `rosterd top` and of the demo
- `python -m tools.bench`           compares rosterd with other load balancers, for `make bench`
- `python -m tools.soak`            injects random faults into a cluster under load, for `make soak`
- `python -m tools.matrix`          runs the tests with other versions of HAProxy and Serf, for `make matrix`
- `python -m tools.fresh`           runs the README's commands on a fresh system, for `make fresh`

`openapi` and `man_page` are parts of the first.
`site_files` is a hook of MkDocs, for `make docs`.
"""
