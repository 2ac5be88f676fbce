"""Simulate another operating system by hiding the standard library features that are unavailable on it.
The environment variable PRETEND_SYSTEM selects "macos" or "windows".

Python imports this file at start-up if its folder is on PYTHONPATH, so it also applies to child processes.
"""

import importlib
import os
import select
import signal
import socket
import sys

LINUX = {
    os: "sched_getaffinity sched_setaffinity fdatasync pipe2 posix_fallocate posix_fadvise pidfd_open "
    "memfd_create eventfd O_DIRECT O_PATH O_TMPFILE",
    select: "epoll",
    signal: "sigtimedwait sigwaitinfo pidfd_send_signal SIGRTMIN",
    socket: "TCP_KEEPIDLE TCP_QUICKACK TCP_USER_TIMEOUT SO_PEERCRED",
}
POSIX = {
    os: "fork register_at_fork getuid geteuid getgid chown fchown fchmod killpg setsid sysconf "
    "posix_spawn pread pwrite getloadavg mkfifo O_DIRECTORY O_NOFOLLOW",
    signal: "SIGKILL SIGHUP SIGSTOP SIGCONT SIGCHLD SIGPIPE SIGALRM SIGUSR1 SIGQUIT alarm setitimer "
    "pthread_sigmask",
    socket: "send_fds recv_fds",
}


def hide(names):
    for module, words in names.items():
        for name in words.split():
            vars(module).pop(name, None)


def refuse_directories(event, arguments):
    directory = (
        event == "open" and isinstance(arguments[0], str | os.PathLike) and os.path.isdir(arguments[0])
    )
    if directory and sys._getframe(1).f_globals["__name__"].startswith("vicinal"):
        raise PermissionError(f"Windows cannot open the directory {arguments[0]}")


def refuse_signal_handler(*arguments):
    raise NotImplementedError


hide(LINUX)
os.process_cpu_count = os.cpu_count  # as on systems without affinities
os.environ["VICINAL_START"] = "spawn"  # the default on both systems
if os.environ["PRETEND_SYSTEM"] == "windows":
    # ``os.statvfs`` stays, because ``shutil.disk_usage`` needs it here.
    # Import asyncio first, because it selects its POSIX implementation by sys.platform.
    importlib.import_module("asyncio").SelectorEventLoop.add_signal_handler = refuse_signal_handler
    sys.modules.update(dict.fromkeys(("resource", "fcntl", "termios", "pwd", "grp", "uvloop")))
    sys.addaudithook(refuse_directories)
    hide(POSIX)
