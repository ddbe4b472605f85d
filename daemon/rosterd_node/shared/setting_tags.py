"""The keys of a service that are tags too. `python -m tools.generated_docs` writes this from their marks."""

SETTING_TAGS = (
    "allow",
    "check.https",
    "check.type",
    "compress",
    "may_be_empty",
    "redirect_from",
    "restore_prefix",
    "rules",
    "server_timeout_s",
    "server_tls",
)

LIST_TAGS = (
    "allow",
    "redirect_from",
    "rules",
)
