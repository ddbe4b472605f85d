"""From a template and its variables to the text for HAProxy: whole, or only the lines that have changed."""
