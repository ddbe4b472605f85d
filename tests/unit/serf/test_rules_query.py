from rosterd.serf.queries.rules_query import UNKNOWN, RuleList, page_of, read_lists

DIGESTS = {f"{'service-' * (number % 8)}{number}": f"{number:08x}" for number in range(200)}


async def test_list_arrives_whole_in_pages_and_a_silent_balancer_covers_nothing():
    async def ask(_query, payload, names, _within_s):
        responses = {"lb1": page_of(DIGESTS, payload), "garbled": b'{"s": 1}'}
        return {name: responses[name] for name in names if name in responses}

    lists = await read_lists(ask, ["lb1", "silent", "garbled"])
    assert lists == {"lb1": RuleList(DIGESTS), "silent": UNKNOWN, "garbled": UNKNOWN}
    assert not UNKNOWN.covers("shop")
