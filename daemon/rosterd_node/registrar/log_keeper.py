"""Runs `rosterd_node.lock.log_keeper`. This is its name in 0.6.0."""

from rosterd_node.lock.log_keeper import main

if __name__ == "__main__":
    main()
