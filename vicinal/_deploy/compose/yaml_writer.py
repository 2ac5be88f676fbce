"""Write readable YAML, with keys in insertion order and shared settings as anchors."""

import re
from collections.abc import Mapping
from typing import Any

from vicinal._base.system.installation import install_extra_command
from vicinal.errors import UserError

# The numbers of YAML 1.2, such as 089 and 1e3. Go's readers, which Compose and Kubernetes use, also allow
# underscores and capital prefixes, and take y and n for truth values, and 2027-1-5 for a date.
_NO_TEXT_TO_OTHER_READERS = re.compile(
    r"([-+]?(0[xob][0-9a-f_]+|(\.[0-9_]+|[0-9][0-9_]*(\.[0-9_]*)?)(e[-+]?[0-9_]+)?)"
    r"|[yn]|[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}([t ].*)?)\Z",
    re.IGNORECASE,
)


class AnchoredMapping(dict[str, Any]):
    """A mapping that can define a YAML anchor and merge the keys of another mapping.

    Args:
        own: the mapping's own entries, which override those of ``base``.
        base: the mapping to merge, written as ``<<: *name``. It must have a name and appear earlier in the
            document.
        name: the anchor name, or None if no other mapping merges this one.
    """

    def __init__(
        self, own: Mapping[str, object], base: AnchoredMapping | None = None, name: str | None = None
    ) -> None:
        super().__init__({**(base or {}), **own})
        self.own = own
        self.base = base
        self.name = name


def dump_yaml(document: Mapping[str, object], comment: str) -> str:
    """Return a document as YAML with a header comment. Parsing it gives ``document`` as plain data.

    Raises:
        UserError: if PyYAML is not installed.
    """
    # PyYAML is optional; it comes with the `compose` extra.
    try:
        import yaml
    except ImportError:
        raise UserError(
            f"compose files need the package pyyaml: {install_extra_command('compose')}"
        ) from None

    class Dumper(yaml.SafeDumper):  # type: ignore[misc]  # PyYAML ships no types
        def ignore_aliases(self, data: object) -> bool:
            return not (isinstance(data, AnchoredMapping) and data.name is not None)

        def generate_anchor(self, node: yaml.Node) -> str:
            return str(node.anchor_name)

        def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
            super().increase_indent(flow, False)  # indent list items below their key

    def represent(dumper: Dumper, table: AnchoredMapping) -> yaml.Node:
        node = dumper.represent_dict(table.own.items())
        node.anchor_name = table.name
        if table.base is not None:
            merge = yaml.ScalarNode("tag:yaml.org,2002:merge", "<<")
            node.value.insert(0, (merge, dumper.represent_data(table.base)))
        if table.name is not None:
            dumper.represented_objects[id(table)] = node
        return node

    # PyYAML quotes a text only if YAML 1.1 reads it as something else.
    Dumper.add_implicit_resolver("tag:yaml.org,2002:float", _NO_TEXT_TO_OTHER_READERS, None)
    Dumper.add_representer(AnchoredMapping, represent)
    text: str = yaml.dump(document, Dumper=Dumper, sort_keys=False, width=110, allow_unicode=True)
    return "".join(f"# {line}".rstrip() + "\n" for line in comment.splitlines()) + "\n" + text
