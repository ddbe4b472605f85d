"""What the applications serve. These files run in the environment of `requirements/apps.lock`."""
