"""Runs `rosterd_node.lock.warden`. rosterctl starts it by this name, which hosts of every release have."""

from rosterd_node.lock.warden import main

if __name__ == "__main__":
    main()
