"""`rosterctl logs`: the logs of the present and the removed containers of a project, on all hosts."""
