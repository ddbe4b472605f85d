"""The steps of a release, as one operation for each kind of service: `Site`, `Worker`, `Data` and `Migration`."""
