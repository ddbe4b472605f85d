"""Programs that make files of the product from its code, or measure the code. Each module runs by itself.

- `python -m tools.generated_docs`  writes the generated documents: settings, metrics, OpenAPI, manual page, diagrams
- `python -m tools.dist`            builds the wheels of rosterd and of its Serf client into dist/
- `python -m tools.dashboard`       writes the dashboard for Grafana
- `python -m tools.screenshots`     takes the pictures of the page, of `rosterd top` and of the demo
- `python -m tools.mutants`         lists small changes of the code that no unit test notices, for `make mutants`

`openapi` and `man_page` are parts of the first, `mutant_run` and `mutant_report` of the mutants.
"""
