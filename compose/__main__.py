"""`python -m compose` drives the demo's cluster."""

import runpy

if __name__ == "__main__":
    runpy.run_module("demo", run_name="__main__")
