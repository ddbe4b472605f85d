"""What follows when HAProxy accepts or refuses a configuration."""
