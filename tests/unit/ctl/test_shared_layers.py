"""A host's other images are searched only if that can save much. Each takes a request over ssh."""

import pytest
from docker.errors import NotFound

from rosterd_ctl.remote.engine import Engine
from rosterd_ctl.remote.images import IN_TRANSIT, tag_or_compare

SIZES = {"debian": 80_000_000, "python": 50_000_000, "code": 3000}


class Store:
    """The part of Docker's API that lists images. An image's id is its layers."""

    def __init__(self, layers_by_name):
        self.inspected = []
        self._images = {
            layers: {"Id": layers, "RepoTags": [name], "Config": {}, "RootFS": {"Layers": layers.split()}}
            for name, layers in layers_by_name.items()
        }

    def images(self, name=""):
        return [image for image in self._images.values() if image["RepoTags"][0].startswith(name)]

    def inspect_image(self, reference):
        if reference not in self._images:
            raise NotFound(reference)
        self.inspected.append(reference)
        return self._images[reference]

    def history(self, reference):
        return [{"Size": size} for layer in reversed(reference.split()) for size in (0, SIZES[layer])]


@pytest.mark.parametrize(("released", "searches"), [("debian python old", False), ("debian ruby old", True)])
def test_search_ends_at_an_earlier_release_that_lacks_little(released, searches):
    new, other = "debian python code", "debian python blog"
    laptop = Engine(Store({"build": new}), {})
    host = Engine(Store({"release:blog.1": other, "release:shop.1": released, f"{IN_TRANSIT}:1": new}), {})
    assert tag_or_compare(laptop, laptop.image(new), host, "release:shop.2") == 2
    assert (other in host.api.inspected) is searches
