"""Settings and template, from the files on disk to a text for HAProxy."""
