"""Puts the sources of rosterd's images into the distributions. All metadata are in setup.cfg."""

import runpy
from pathlib import Path
from types import SimpleNamespace

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

TREE = Path(__file__).parent
PACKAGE = "rosterd_ctl/cluster"
image_sources = SimpleNamespace(**runpy.run_path(str(TREE / "daemon" / PACKAGE / "image_sources.py")))


class BuildWithImageSources(build_py):
    def run(self) -> None:
        super().run()
        if not self.editable_mode:
            image_sources.pack(image_sources.of_tree(TREE), Path(self.build_lib, PACKAGE))


class SdistWithImageSources(sdist):
    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        sources = image_sources.of_tree(TREE)
        commit_time = sources.pop(image_sources.COMMIT_TIME)
        super().make_release_tree(base_dir, sorted({*files, *sources}))
        Path(base_dir, image_sources.COMMIT_TIME).write_bytes(commit_time)


setup(cmdclass={"build_py": BuildWithImageSources, "sdist": SdistWithImageSources})
