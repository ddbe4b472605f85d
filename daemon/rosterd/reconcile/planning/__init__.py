"""The plan of a reconcile pass, made by comparing desired with observed state. Pure."""
