"""Docker hosts in network namespaces (`lab`), and the applications that run on them."""
