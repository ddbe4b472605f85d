"""The work between releases, on what the hosts keep of a project."""
