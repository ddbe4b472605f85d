"""Applications for the quick start, which know nothing of rosterd."""
