import random
from ipaddress import IPv4Network, IPv6Network

from rosterd.services.networks import intersection


def test_intersection_has_the_smaller_network_of_each_overlap():
    chance = random.Random(1)  # noqa: S311

    def network():
        kind, bits = chance.choice([(IPv4Network, 32), (IPv6Network, 128)])
        return kind((chance.getrandbits(bits), chance.choice([0, 1, 2, 3, 4, bits])), strict=False)

    for _ in range(100):
        one, other = (tuple(network() for _ in range(4)) for _ in range(2))
        expected = {max(a, b, key=lambda each: each.prefixlen) for a in one for b in other if a.overlaps(b)}
        common = intersection(one, other)
        assert set(common) == expected
        assert intersection(common, other) == common


def test_long_lists():
    wide = tuple(IPv4Network((number << 8, 24)) for number in range(3000))
    narrow = tuple(IPv4Network((number << 9, 25)) for number in range(3000))
    assert intersection(wide, narrow) == narrow[:1500]
