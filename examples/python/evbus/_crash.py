"""Whether the process is ending because of an uncaught exception."""

import sys

from ._lib import Error

_FROM_CLOSING = "_is_from_closing"


def excuse(problem: Error) -> Error:
    """Mark the error of a close that has failed. It is no crash, even if it ends the program."""
    setattr(problem, _FROM_CLOSING, True)
    return problem


def is_crashing() -> bool:
    """For the exit hook. Ctrl-C is no crash. Consoles, pytest and tkinter also record the exceptions that they survive
    in sys.last_value, but those have not reached the outermost frame."""
    traceback = getattr(sys, "last_traceback", None)
    if traceback is None or traceback.tb_frame.f_back or hasattr(sys, "ps1"):
        return False
    problem = getattr(sys, "last_value", None)
    return isinstance(problem, Exception) and not hasattr(problem, _FROM_CLOSING)
