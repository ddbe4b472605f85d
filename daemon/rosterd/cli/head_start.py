"""The start of the commands that render: other processes do their part while this one loads its modules."""

# ruff: noqa: PLC0415  the order of the imports is the purpose

import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from rosterd.config.rendering.render_child import RenderChild
from rosterd.errors import KeysError, SettingsError, TemplateError

if TYPE_CHECKING:
    from rosterd.settings import Settings


@contextmanager
def render_child(
    settings_file: Path | None, prepare: Callable[[Settings], None] | None = None
) -> Iterator[RenderChild]:
    """Start the rendering process, and give it the template. The command reads the files again, and reports errors.

    `prepare` starts further work that needs only the settings.
    """
    with closing(RenderChild()) as child:
        from rosterd.config.editing.files import Sources, load_within, template_within

        with suppress(SettingsError, TemplateError):
            settings = load_within(settings_file)
            child.compile_ahead(template_within(Sources(settings_file, settings.proxy.template_file)).template())
            if prepare is not None:
                prepare(settings)
        yield child


def prepare_list_certificate(settings: Settings) -> None:
    """Start the program that makes the certificate with which the daemon reads the lists of Docker hosts."""
    if settings.hosts.keyring_file is None:
        return
    from rosterd.serf.keys import Keyring
    from rosterd_node.hosts import tls

    keyring = Keyring(settings.hosts.keyring_file)

    def fill_cache() -> None:
        with suppress(KeysError, OSError, ValueError):  # the first request tries again, and reports it
            tls.key_and_certificate(keyring.read()[0])

    threading.Thread(target=fill_cache, name="list certificate", daemon=True).start()
