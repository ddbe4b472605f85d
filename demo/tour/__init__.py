"""The demo starts a cluster, changes it in several ways under a steady load, and stops it.

- `options` the settings in the environment
- `mode`    chooses between containers and local processes
- `context` gives the steps the cluster, the load and HAProxy's own state
- `steps`   the changes, each with a check and a deadline
- `report`  the result of each step; the table and the JSON report
- `display` the progress on the terminal
- `runner`  runs the steps under load, reports the results, and always cleans up
"""
