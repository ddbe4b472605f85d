"""Reads the configuration from which HAProxy would start. `apply/config_writer.py` writes it."""

from collections.abc import Callable

from rosterd.errors import ConfigFileError
from rosterd.proxy.config_file import ConfigFile
from rosterd.proxy.referenced_files.references import without_copies


class ConfigOnDisk:
    """`on_error` gets the reason whenever the file is unreadable."""

    def __init__(self, file: ConfigFile, on_error: Callable[[str], object]) -> None:
        self.as_written: str | None = None
        """What the last `read` has found, still with the paths of our copies of referenced files."""
        self._as_rendered: str | None = None
        self._file = file
        self._on_error = on_error

    @property
    def exists(self) -> bool:
        """Whether the file exists, readable or not."""
        try:
            return self._file.read() is not None
        except ConfigFileError:
            return True

    def read(self) -> str | None:
        """Return the configuration as it was rendered; None if the file is missing or unreadable."""
        try:
            config = self._file.read()
        except ConfigFileError as error:
            self._on_error(str(error))
            return None
        if config is not self.as_written:  # an unchanged file gives the same object
            self.as_written = config
            self._as_rendered = config and without_copies(config)
        return self._as_rendered

    def last_good(self) -> str | None:
        return self._file.known_good()

    def is_saved_as_good(self, config: str) -> bool:
        return self._file.is_marked(config)
