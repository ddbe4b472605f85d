"""What `make deb` does around the build."""

import subprocess
from pathlib import Path

MAKEFILE = Path(__file__).parents[2] / "Makefile"


def test_pattern_of_the_manual_finds_only_the_new_package(tmp_path):
    for name, script in {"compose/setup": "mkdir -p dist", ".venv/bin/python": "touch dist/rosterd_$NEW.deb"}.items():
        program = tmp_path / name
        program.parent.mkdir(parents=True)
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
    for version in ("0.9.0", "0.10.0"):
        subprocess.run(["make", "-f", MAKEFILE, "deb", f"NEW={version}"], cwd=tmp_path, check=True)
    found = {str(each.relative_to(tmp_path)) for each in tmp_path.rglob("*.deb")}
    assert found == {"dist/rosterd_0.10.0.deb", "dist/earlier/rosterd_0.9.0.deb"}
