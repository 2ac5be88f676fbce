"""Run a command as a terminal does: ``python terminal.py COMMAND...``.

A line on standard input is Ctrl-C, and the input's end kills the command. On Windows, Ctrl-C reaches every
process of a console, so this program must have its own.
"""

import contextlib
import ctypes
import os
import signal
import subprocess
import sys
import threading


def obey_keyboard(command):
    while os.read(0, 1):
        if sys.platform == "win32":
            os.kill(0, signal.CTRL_C_EVENT)
        else:
            os.killpg(command.pid, signal.SIGINT)
    with contextlib.suppress(OSError):
        command.kill()


signal.signal(signal.SIGINT, lambda number, frame: None)  # a command would inherit SIG_IGN
if sys.platform == "win32":
    ctypes.windll.kernel32.SetConsoleCtrlHandler(None, False)  # likewise
    options = {}
else:
    options = {"process_group": 0}
command = subprocess.Popen(
    sys.argv[1:], stdin=subprocess.PIPE, stdout=sys.stdout, stderr=sys.stderr, **options
)
command.stdin.close()
threading.Thread(target=obey_keyboard, args=(command,), daemon=True).start()
os._exit(command.wait() % 256)
