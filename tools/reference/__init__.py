"""The lists of the reference that the code knows: commands, labels, log events and exit codes.

The code says what exists. What each entry means is in a TOML file here, so that the daemon never loads those texts.
"""
