"""A hook of MkDocs: the site consists of the README and of each file that links lead to from there.

The manual links to files outside of `docs/`, such as the examples. Each file keeps its path in the tree, so one link
works both in a clone and on the site.
"""

import os
from pathlib import Path
from typing import Final

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel

from testbed.markdown import Page

TREE: Final = Path(__file__).resolve().parents[1]


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Return the theme's files and the linked files, in the place of those that MkDocs has found in `docs/`."""
    of_theme = [file for file in files if file.src_dir != config.docs_dir]
    linked = [_site_file(path, config) for path in sorted(_reachable_from(TREE / "README.md"))]
    return Files([*of_theme, *linked])


def _reachable_from(start: Path) -> set[Path]:
    """Leave out a target that is missing: MkDocs then reports the link, with its page."""
    found: set[Path] = set()
    waiting = [start]
    while waiting:
        path = waiting.pop()
        if path in found or not path.is_file() or not path.is_relative_to(TREE):
            continue
        found.add(path)
        if path.suffix == ".md":
            targets = (path.parent / link.partition("#")[0] for link in Page(path).links)
            waiting += (Path(os.path.normpath(target)) for target in targets)
    return found


def _site_file(path: Path, config: MkDocsConfig) -> File:
    """Only the manual's own pages must be in the navigation."""
    inclusion = InclusionLevel.INCLUDED if path.is_relative_to(config.docs_dir) else InclusionLevel.NOT_IN_NAV
    return File(str(path.relative_to(TREE)), str(TREE), config.site_dir, config.use_directory_urls, inclusion=inclusion)
