"""Which web nodes answer through a balancer."""

from demo.traffic.client import NoAnswerError, get


async def answering(address: str, port: int, requests: int) -> set[str]:
    """Send some requests and return the addresses that answered with 200."""
    found = set()
    for _ in range(requests):
        try:
            answer = await get(address, port, "/", 10.0)
        except NoAnswerError:
            continue
        if answer.status == 200:
            found.add(answer.headers["x-backend-ip"])
    return found
