"""Tasks that poll, beside the loop, the facts that effective weights depend on. Each wakes the loop on a change."""
