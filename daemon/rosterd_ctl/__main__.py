"""`python -m rosterd_ctl` is `rosterctl`."""

from rosterd_ctl.cli import main

main()
