"""MkDocs hooks for generated pages, links to source files, formulas and inline SVG.

The build needs no network. Markdown links point to files in the checkout, so pages can also be read there.
These hooks redirect such links to pages of the site.
"""

import re
from pathlib import Path
from typing import TYPE_CHECKING, Any

import api
import commands
import formulas
import reference_links
import result_attributes
import scenario_keys
import search_words
import size_limits
import sources
from mkdocs.structure.files import File

if TYPE_CHECKING:
    from mkdocs.config.defaults import MkDocsConfig
    from mkdocs.structure.files import Files
    from mkdocs.structure.pages import Page

GENERATED = {
    "reference/scenario.md": scenario_keys.page,
    "reference/commands.md": commands.page,
    "reference/sizes.md": size_limits.page,
    result_attributes.PATH: result_attributes.page,
    **api.PAGES,
}
# Matches the <img> tag of an SVG image. Such images are inlined, so that they take the colours of the light
# or dark theme.
_DRAWING = re.compile(r'<img alt="([^"]*)" src="([^"]*\.svg)" ?/?>')


def on_config(config: MkDocsConfig) -> MkDocsConfig:
    """Register the renderer for blocks fenced as ``math``."""
    fences = config.mdx_configs.setdefault("pymdownx.superfences", {}).setdefault("custom_fences", [])
    fences.append({"name": "math", "class": "math", "format": formulas.block})
    return config


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add generated pages to the site: the reference pages, the Markdown files outside ``docs/``, and one
    page for each source file that the documentation links to.
    """
    for path, page in GENERATED.items():
        files.append(File.generated(config, path, content=page()))
    pages = {
        f"docs/{file.src_uri}": Path(file.abs_src_path).read_text("utf-8")
        for file in files.documentation_pages()
        if file.abs_src_path is not None and file.generated_by is None
    }
    for path, content in sources.pages(pages).items():
        files.append(File.generated(config, path, content=content))
    return files


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    """Redirect links that leave ``docs/`` to the reference, or to the site's page for the target file."""
    path = page.file.src_uri
    if path.startswith("source/"):
        return markdown
    return reference_links.link_to_site(sources.rewritten(markdown, path), path)


def on_page_content(html: str, page: Page, config: MkDocsConfig, **_: Any) -> str:
    """Add words for the search, and inline SVG images, so that they use the theme's colours."""
    folder = (Path(config.docs_dir) / page.file.src_uri).parent

    def inlined(match: re.Match[str]) -> str:
        path = folder / match[2]
        # MkDocs runs with use_directory_urls off, so an image's URL is the same relative path as in the
        # Markdown source.
        drawing = path.resolve().read_text("utf-8")
        return f'<div class="drawing" role="img" aria-label="{match[1]}">{drawing}</div>'

    return _DRAWING.sub(inlined, search_words.add_hidden_words(html))
