"""The process in which a Dask worker executes the runs of one sweep, one after another.

Its working directory holds the user's files. Its arguments are the descriptor of a connection to the worker,
that of a pipe which closes when the worker ends, and the temporary folder to delete at the end. It sends its
build id and receives the sweep's ``WorkerCode``. It then answers each ``RunRequest`` with a row, or with the
reason why it cannot load that code.
"""

import contextlib
import os
import shutil
import sys
import threading
from multiprocessing.connection import Connection
from pathlib import Path

from vicinal._base.build import build_id
from vicinal._caller.request.notices import log_notice
from vicinal.errors import UserError
from vicinal.node._process import ending
from vicinal.node._user_code.imports import extend_import_path, refresh_import_caches
from vicinal.node._user_code.missing_files import note_running_elsewhere
from vicinal.node._user_code.sent_modules import prefer_sent_modules


def serve_requests(connection: Connection, folder: Path) -> None:
    """Answer requests until the worker closes the connection."""
    connection.send(build_id())
    with contextlib.suppress(EOFError):
        code = connection.recv()
        while True:
            request = connection.recv()
            _make_importable(folder)  # each request may bring further files
            try:
                with code.prepare_run() as differences:
                    connection.send(request.run(folder) | differences)
            except UserError as error:
                connection.send(str(error))


def _make_importable(folder: Path) -> None:
    entry = str(folder.resolve())
    refresh_import_caches()
    extend_import_path([entry])
    prefer_sent_modules(entry)


def _exit_with_worker(pipe: int, folder: Path) -> None:
    """Wait until the worker's end of a pipe closes, then clean up and exit. A killed worker cannot do so."""
    os.read(pipe, 1)
    shutil.rmtree(folder, ignore_errors=True)
    os._exit(1)


def main() -> int:
    """Serve the worker that started this process, and return the exit code."""
    connection, lifeline, folder = sys.argv[1:]
    watchdog = threading.Thread(target=_exit_with_worker, args=(int(lifeline), Path(folder)), daemon=True)
    watchdog.start()
    note_running_elsewhere()
    try:
        serve_requests(Connection(int(connection)), Path.cwd())
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return 0


if __name__ == "__main__":
    ending.expect_user_code(None, log_notice)
    ending.run_and_exit(main)
