"""The registrar: makes each labelled container on its own Docker network a member of the Serf cluster."""
