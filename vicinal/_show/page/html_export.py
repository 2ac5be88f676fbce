"""Export of a run's page as a self-contained HTML file that needs no server or network."""

import base64
import json
import re
from importlib import resources
from typing import TYPE_CHECKING

from vicinal._base.user_errors import report_unwritable
from vicinal._results.record.run_files.files import write_file_atomically
from vicinal._show.page import scene
from vicinal._show.page.event_stream import encode_frames, initial_page_data
from vicinal._show.page.run_follower import RunFollower
from vicinal.errors import UserError

if TYPE_CHECKING:
    from importlib.resources.abc import Traversable
    from pathlib import Path

# Browsers refuse to load ES modules from file:// URLs, so each module is inlined as a function. The modules
# are inlined in the order listed here.
SCRIPT_MODULES = (
    "numbers",
    "shorten",
    "data",
    "requests",
    "next-run",
    "overflow",
    "states",
    "svg",
    "periods",
    "diagram",
    "verdict",
    "vendor/uPlot",
    "readings",
    "curves",
    "values",
    "marks",
    "pointers",
    "graph",
    "labels",
    "map-layout",
    "network",
    "details",
    "table",
    "timeline",
    "steps",
    "spacing",
    "colours",
    "log",
    "lanes",
    "menus",
    "arrows",
    "bands",
    "caption",
    "spacetime",
    "watch",
)
_IMPORT = re.compile(r'^import (?:(\w+)|\{([^}]*)\}) from "\./([\w/-]+)\.js";$', re.MULTILINE)
_EXPORT = re.compile(r"^export (?=(?:(?:async )?function|class|const) (\w+))", re.MULTILINE)
_DEFAULT = re.compile(r"^export \{ (\w+) as default \};$", re.MULTILINE)  # This matches uPlot's export.
# This content security policy forbids all network access.
_CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; img-src data:"
)


def save_page(run_dir: Path, file: Path) -> None:
    """Save the page of a finished run, without the agents' private inputs, but with any trace.

    Raises:
        UserError: if the run is in progress or unreadable, or the file cannot be written.
    """
    follower = RunFollower(scene.read_scene(run_dir))
    follower.open()
    if follower.live:
        raise UserError(f"{run_dir}: the run is still in progress; save it when it has finished")
    write_page(render_standalone_html(follower), file)


def write_page(html: str, file: Path) -> None:
    """Write a page's file. Raise ``UserError`` if that fails, or if the name may be that of other data."""
    with report_unwritable(file):
        target = file.resolve()
        if target.suffix.lower() not in (".html", ".htm") and (risk := _describe_risk(target)):
            raise UserError(f"{file}: {risk}; choose a name that ends in .html")
        write_file_atomically(file, html.encode())


def _describe_risk(file: Path) -> str | None:
    """Return what a page would destroy if it were written to this file, or None."""
    if run_dir := next(filter(_is_run_directory, file.parents), None):
        return f"lies in the run directory {run_dir.name}, whose files a page must not replace"
    if file.is_file() and file.stat().st_size:
        return "exists, and a page must not replace it"
    return None


def _is_run_directory(folder: Path) -> bool:
    return (folder / "meta.json").is_file() and (folder / "resolved.json").is_file()


def render_standalone_html(follower: RunFollower) -> str:
    """Return the complete HTML document, with data, styles and scripts inlined."""
    data = {
        "run": {**initial_page_data(follower), "private": False},
        "links": follower.links,
        "frames": base64.b64encode(encode_frames(follower)).decode(),
        "trace": follower.read_trace(),
    }
    return render_html(data)


def render_html(data: object) -> str:
    """Return the page with this data. Without ``frames``, it shows only the trace."""
    static = resources.files("vicinal._show.page") / "static"

    def read(name: str) -> str:
        return (static / name).read_text("utf-8")

    icon = base64.b64encode((static / "icon.svg").read_bytes()).decode()
    head = "\n".join(
        [
            f'<meta http-equiv="Content-Security-Policy" content="{_CONTENT_SECURITY_POLICY}">',
            f'<link rel="icon" href="data:image/svg+xml;base64,{icon}">',
            f"<style>{read('vendor/uPlot.css')}\n{read('page.css')}</style>",
            f"<script>{read('theme.js')}</script>",
        ]
    )
    data_script = f'<script type="application/json" id="saved">{_script_safe_json(data)}</script>'
    body = f"{data_script}\n<script>{_bundle_scripts(static)}</script>"
    page = re.sub(r"\n  <(?:link|script) [^\n]*", "", read("index.html"))
    return page.replace("</head>", f"{head}\n</head>").replace("</body>", f"{body}\n</body>")


def _script_safe_json(data: object) -> str:
    """Encode JSON for a script element, escaping ``<`` so that the data cannot open or close a tag."""
    return json.dumps(data, allow_nan=False).replace("<", "\\u003c")


def _bundle_scripts(static: Traversable) -> str:
    """Combine all JavaScript modules into one script."""
    parts = [_wrap_module(name, (static / f"{name}.js").read_text("utf-8")) for name in SCRIPT_MODULES]
    main = _rewrite_imports((static / "app.js").read_text("utf-8"))
    script = "\n".join(["const modules = {};", *parts, f"(async () => {{\n{main}\n}})();"])
    return script.replace("</script", "<\\/script")


def _rewrite_imports(source: str) -> str:
    def taken(match: re.Match[str]) -> str:
        default_import, named_imports, module = match.groups()
        names = (
            "{ default: " + default_import + " }"
            if default_import
            else "{" + named_imports.replace(" as ", ": ") + "}"
        )
        return f'const {names} = modules["{module}"];'

    return _IMPORT.sub(taken, source)


def _wrap_module(name: str, source: str) -> str:
    if default_export := _DEFAULT.search(source):
        exports, source = f"default: {default_export[1]}", _DEFAULT.sub("", source)
    else:
        exports, source = ", ".join(_EXPORT.findall(source)), _rewrite_imports(_EXPORT.sub("", source))
    return f'modules["{name}"] = (() => {{\n{source}\nreturn {{ {exports} }};\n}})();'
