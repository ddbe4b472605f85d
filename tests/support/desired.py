"""A desired state made from configuration text, without a template."""

from rosterd.model import Desired
from rosterd.proxy.config_text.add_server import addition
from rosterd.proxy.config_text.parser import read_contents


def parsed_desired(structure, backends, text):
    return Desired(structure, backends, text, read_contents(text, {each.service: each.by_name for each in backends}))


def addition_in(text, version="2.6", service="nodes", name="web"):
    """Return how a server of this configuration is added at run time."""
    return addition(read_contents(text, {service: {name}}), service, name, version)
