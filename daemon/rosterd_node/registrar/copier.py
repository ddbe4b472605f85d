"""Runs `rosterd_node.lock.copier`. This is its name in 0.6.0."""

from rosterd_node.lock.copier import main

if __name__ == "__main__":
    main()
