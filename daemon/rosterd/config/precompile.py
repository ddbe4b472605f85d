"""`python -m rosterd.config.precompile`: does for the shipped fragments what `compileall` does for modules.

That shortens each start and check. The balancer's image runs it; in another installation, root can, after each upgrade.
"""

from rosterd.config.editing.files import with_current_shipped
from rosterd.config.templates import precompiled
from rosterd.config.templates.server_loops import prepared
from rosterd.config.templates.template import SHIPPED, Template
from rosterd.config.templates.template_engine import shipped_version


def main() -> None:
    template = with_current_shipped(Template(SHIPPED, f'{{% extends "{SHIPPED}" %}}'))
    environment = prepared(template)
    for part in template.parts:
        environment.get_template(part.name)
        precompiled.store(part.name, part.source, shipped_version(part.name, part.source))


if __name__ == "__main__":
    main()
