"""The control loop: observe, decide, plan, apply. Start with `reconciler`."""
