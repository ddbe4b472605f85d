"""The ways in which a command ends badly. The text of each has the cause and the remedy."""

import errno
import os


class CtlError(Exception):
    """Something was tried, and has failed."""

    exit_code = 1


class Refused(CtlError):
    """Nothing was changed."""

    exit_code = 2


class LocalFault(CtlError):
    """This machine has failed, and not a host: its disk is full, or it cannot start a program."""

    def __init__(self, error: OSError) -> None:
        if error.filename:
            text = f"{error.filename}: {error.strerror}"
        elif error.errno == errno.ENOSPC:
            text = f"this machine's disk is full: make room, also in {os.environ.get('TMPDIR') or '/tmp'}"  # noqa: S108
        elif error.errno == errno.EMFILE:
            text = "this machine allows too few open files: raise `ulimit -n`"
        else:
            text = f"a call on this machine has failed ({error}): --verbose shows where"
        super().__init__(text)
