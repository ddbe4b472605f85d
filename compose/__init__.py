"""What a Docker host needs: the images and the two scripts. README.md has the parts."""

from pathlib import Path

HOME = Path(__file__).resolve().parents[1]
"""The project's folder: node definitions, template and settings are found from here."""
