"""Responses to `show servers state`."""

from pathlib import Path

FIXTURES = Path(__file__).parents[3] / "fixtures" / "haproxy"
COLUMNS = next(
    line[2:].split()
    for line in (FIXTURES / "2.6" / "observation.txt").read_text(encoding="utf-8").splitlines()
    if line.startswith("# be_id")
)
DOWN = {
    "be_id": "3",
    "be_name": "nodes",
    "srv_id": "7",
    "srv_name": "a",
    "srv_addr": "192.0.2.1",
    "srv_op_state": "0",
    "srv_uweight": "100",
    "srv_iweight": "100",
    "srv_time_since_last_change": "9",
    "srv_check_status": "8",
    "srv_check_result": "2",
    "srv_check_state": "6",
    "srv_fqdn": "-",
    "srv_port": "80",
}


def answer(*rows: dict[str, str]) -> str:
    """Return a worker's answer with these rows. Columns that a row leaves out are 0."""
    lines = [" ".join(row.get(column, "0") for column in COLUMNS) for row in rows]
    return "\n".join(["1", f"# {' '.join(COLUMNS)}", *lines, "", ""])
