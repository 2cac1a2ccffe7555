"""Whether the process is ending because of an uncaught exception."""

import sys


def is_crashing() -> bool:
    """For the exit hook. Ctrl-C is no crash. Consoles, pytest and tkinter also record the exceptions that they survive
    in sys.last_value, but those have not reached the outermost frame."""
    traceback = getattr(sys, "last_traceback", None)
    if traceback is None or traceback.tb_frame.f_back or hasattr(sys, "ps1"):
        return False
    return isinstance(getattr(sys, "last_value", None), Exception)
