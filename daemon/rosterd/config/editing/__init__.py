"""Edits of the settings and the template: reading the files, refusing a harmful edit, and storing the last good one."""
