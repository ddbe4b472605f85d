"""A node entry in words. `rosterd status` loads this, and so no model."""

from typing import TYPE_CHECKING

from rosterd_node.shared import advice

if TYPE_CHECKING:
    from rosterd.api import schema


def entry_text(row: schema.NodeEntry) -> str:
    """Say what an entry sets, who has set it, and when."""
    return f"the balancers keep {row['tag']}={row['value']} for it, set by {row['user']} at {row['at']}"


def how_to_end_entry(row: schema.NodeEntry) -> str:
    if not row["tag"].startswith("state"):
        return f"to end that, run `{advice.rosterd('weight', row['target'], '--reset')}`"
    if row["value"] == "ready":
        return f"that lasts until its own tag changes, or until `{advice.rosterd('drain', row['target'])}`"
    return f"to end that, run `{advice.rosterd('ready', row['target'])}`"
