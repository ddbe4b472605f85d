"""The files in /etc/rosterd under the real dpkg, without a terminal, in a root directory of the test.

The packages have only these files and the maintainer scripts. tests/machines has whole ones.
"""

import os
import re
import shutil

import pytest

from tests.compat.releases import IN_ORDER, LAST, PRESENT, V0_1, V0_2, output_of

NAMES = SETTINGS, TEMPLATE, PAGE = "rosterd.toml", "haproxy.cfg.j2", "errors/503.http"
NEW = "# new\n"

pytestmark = [pytest.mark.skipif(not shutil.which("dpkg-deb"), reason="needs dpkg"), pytest.mark.stored_data]


def shipped(release, suffix=""):
    return {name: (release.tree / "haproxy" / name).read_text() + suffix for name in NAMES}


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


class Root:
    def __init__(self, directory):
        self.directory, self.path, self.etc = directory, directory / "root", directory / "root/etc/rosterd"
        write(self.path, {"var/lib/dpkg/status": ""})

    def files(self):
        return {str(file.relative_to(self.etc)): file.read_text() for file in self.etc.rglob("*") if file.is_file()}

    def edit(self, *names):
        write(self.etc, {name: self.files()[name] + "# mine\n" for name in names})
        return {name: self.files()[name] for name in names}

    def dpkg(self, *arguments):
        options = f"--root={self.path}", f"--log={os.devnull}", "--force-script-chrootless", "--force-not-root"
        options += ("--refuse-confold,confnew,confdef",)  # this machine's dpkg may be set up to ask nothing
        output_of("dpkg", *options, *arguments, input="", env=os.environ | {"PATH": f"{os.environ['PATH']}:/sbin"})

    def install_release(self, release):
        if (release.tree / "debian/bin/package-files").exists():
            self._install_with_scripts(release, release.version, "")
        elif (release.tree / "debian").exists():
            files = {f"etc/rosterd/{name}": text for name, text in shipped(release).items()}
            self._install(release.version, files | {"DEBIAN/conffiles": "".join(f"/{name}\n" for name in files)})
        else:  # it was installed by hand
            write(self.etc, shipped(release))

    def install_present(self, version=PRESENT.version, suffix=NEW):
        self._install_with_scripts(PRESENT, version, suffix)

    def _install_with_scripts(self, release, version, suffix):
        files = {f"usr/share/rosterd/etc/{name}": text for name, text in shipped(release, suffix).items()}
        files["usr/share/rosterd/package-files"] = (release.tree / "debian/bin/package-files").read_text()
        for name in ("postinst", "prerm"):
            script = (release.tree / "debian" / f"rosterd.{name}").read_text()
            script = re.sub(r"(nice|py3clean|find) .*/usr/lib/rosterd.*", ":", script)
            files[f"DEBIAN/{name}"] = re.sub(r"(?<= )(/run/|/etc/|/usr/share/)", rf"{self.path}\1", script)
        if release is PRESENT:
            script = (release.tree / "debian/rosterd.postrm").read_text()
            files["DEBIAN/postrm"] = re.sub(r"(?<=[ =])(/run/|/etc/|/var/)", rf"{self.path}\1", script)
        self._install(version, files)

    def _install(self, version, files):
        folder = self.directory / "package"
        shutil.rmtree(folder, ignore_errors=True)
        control = f"Package: rosterd\nVersion: {version}\nArchitecture: all\nMaintainer: a <a@b>\nDescription: files\n"
        write(folder, files | {"DEBIAN/control": control})
        for name in ("DEBIAN", *(name for name, text in files.items() if text.startswith("#!"))):
            (folder / name).chmod(0o755)
        output_of("dpkg-deb", "--build", "-Znone", folder, self.directory / "package.deb")
        self.dpkg("--install", self.directory / "package.deb")


@pytest.fixture
def root(tmp_path):
    return Root(tmp_path)


@pytest.mark.parametrize("edited", [(), (SETTINGS,), NAMES], ids=["no edit", "settings edited", "all edited"])
@pytest.mark.parametrize("commit", IN_ORDER)
def test_settings_and_edits_stay_in_upgrades_and_rollbacks(root, commit, release, edited):
    root.install_release(release)
    root.edit(*edited)
    (root.etc / TEMPLATE).chmod(0o640)
    before = root.files()
    staying = before if commit == V0_1 else {name: before[name] for name in {SETTINGS, *edited}}
    for _ in range(2):
        root.install_present()
        assert root.files() == shipped(PRESENT, NEW) | staying
        root.install_present("99", "# newer\n")
        assert root.files() == shipped(PRESENT, "# newer\n") | staying
        assert (root.etc / TEMPLATE).stat().st_mode & 0o777 == 0o640
        if commit != LAST:
            break
        root.install_release(release)
        assert root.files() == before


def test_edited_linked_and_deleted_files_stay_so(root):
    root.install_present()
    edited = root.edit(TEMPLATE)
    (root.etc / PAGE).rename(root.path / "page")
    (root.etc / PAGE).symlink_to(root.path / "page")
    (root.etc / SETTINGS).unlink()
    root.install_present("99", "# newer\n")
    assert root.files() == edited | {PAGE: shipped(PRESENT, NEW)[PAGE]}
    assert (root.etc / PAGE).is_symlink()


@pytest.mark.parametrize("edited", [(), (TEMPLATE,), NAMES], ids=["no edit", "template edited", "all edited"])
@pytest.mark.parametrize("commit", [V0_2, LAST])
def test_purge_leaves_the_edited_files_with_their_mode(root, release, edited):
    """The first of these releases had conffiles, which dpkg itself purges."""
    root.install_release(release)
    root.install_present()
    write(root.etc, shipped(PRESENT, NEW))
    mine = root.edit(*edited)
    for name in edited:
        (root.etc / name).chmod(0o640)
    root.dpkg("--purge", "rosterd")
    assert root.files() == mine
    assert all((root.etc / name).stat().st_mode & 0o777 == 0o640 for name in edited)
    assert root.etc.exists() == bool(edited)


@pytest.mark.stored_data
def test_purge_keeps_the_file_of_keepalived_under_another_name(root):
    root.install_present()
    folder = root.path / "etc/keepalived"
    extended = "$ROSTERD=127.0.0.1 9780\n# the operator's lines\n"
    write(folder, {"keepalived.conf": extended, "keepalived.conf.rosterd-purged": "earlier"})
    root.dpkg("--purge", "rosterd")
    assert not (folder / "keepalived.conf").exists()
    assert {each.read_text() for each in folder.iterdir()} == {extended, "earlier"}
