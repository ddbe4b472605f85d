"""The entries of lists and maps in a running HAProxy: changed without a reload, and kept over one."""
