"""The common base class of mechanisms, environments and deviation models."""

from __future__ import annotations

from typing import Self


class Plugin:
    """A class that users subclass, and whose overridden members (hooks) vicinal calls."""

    @property
    def plugin_hooks(self) -> Self:
        """The plugin's hooks under their current names. Normally this is the plugin itself.

        A subclass written for version 0.1 may use a name that was added later, such as ``target``, for an
        attribute of its own. Then ``plugin.target`` is that attribute, and ``plugin.plugin_hooks.target`` is
        the hook. vicinal therefore reads the names that version 0.2 added through this property.
        """
        return self
