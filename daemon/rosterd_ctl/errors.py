"""The two ways in which a command ends badly. The text of each has the cause and the remedy."""


class CtlError(Exception):
    """Something was tried, and has failed."""

    exit_code = 1


class Refused(CtlError):
    """Nothing was changed."""

    exit_code = 2
