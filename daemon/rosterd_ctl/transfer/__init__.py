"""Brings the images, files and folders of a release to the hosts."""
