"""Objects of a stream, with limits for the memory that a peer can use."""

from typing import TYPE_CHECKING

import msgpack
import pytest

from serf_rpc.errors import OutOfStep
from serf_rpc.unpacking import (
    MAX_ENTRIES,
    MAX_FEED_BYTES,
    MAX_LIST_ITEMS,
    MAX_MAP_ENTRIES,
    MAX_MESSAGE_BYTES,
    Unpacking,
)

if TYPE_CHECKING:
    from serf_rpc.unpacking import Partial


def read(data: bytes) -> object:
    """Return the one object of a stream that arrives in pieces of the maximum size."""
    unpacking = Unpacking()
    reading: Partial[object] = unpacking.item("a thing")
    for start in range(0, len(data), MAX_FEED_BYTES):
        unpacking.feed(data[start : start + MAX_FEED_BYTES])
        try:
            next(reading)
        except StopIteration as end:
            return end.value
    raise AssertionError("the object has no end")


def test_object_of_the_maximum_size_is_read() -> None:
    """The limit is above the data of any large cluster."""
    largest = b"x" * (MAX_MESSAGE_BYTES - 5)  # five bytes are its type and length
    assert read(msgpack.packb(largest)) == largest


def test_length_of_a_message_counts_from_its_beginning() -> None:
    """The bytes before the message were read already."""
    unpacking, piece = Unpacking(), msgpack.packb(b"x" * (MAX_FEED_BYTES - 3))
    unpacking.check_length()
    for _ in range(MAX_MESSAGE_BYTES // MAX_FEED_BYTES + 1):
        unpacking.begin_message()
        unpacking.feed(piece)
        with pytest.raises(StopIteration):
            next(unpacking.skip())
        unpacking.check_length()
    unpacking.begin_message()
    for _ in range(MAX_MESSAGE_BYTES // MAX_FEED_BYTES):
        unpacking.feed(piece)
    unpacking.check_length()
    unpacking.feed(b"x")
    with pytest.raises(OutOfStep, match=f"^a message of more than {MAX_MESSAGE_BYTES} bytes$"):
        unpacking.check_length()


def test_error_has_the_object_and_the_problem() -> None:
    """A list with items is not allowed in an object that is read at once."""
    with pytest.raises(OutOfStep, match=r"^a thing: undecodable bytes: 1 exceeds max_array_len\(0\)$"):
        read(msgpack.packb([1]))


def test_entries_of_all_maps_of_a_message_are_counted() -> None:
    """An empty map is one byte of the stream, and many bytes of memory."""
    unpacking = Unpacking()
    data = msgpack.packb({str(number): {} for number in range(MAX_MAP_ENTRIES)})
    entries = 1 + 2 * MAX_MAP_ENTRIES

    def read_next() -> None:
        unpacking.feed(data)
        with pytest.raises(StopIteration):
            next(unpacking.item("a thing"))

    read_next()
    unpacking.begin_message()  # the count starts again at 0
    for _ in range(MAX_ENTRIES // entries):
        read_next()
    with pytest.raises(OutOfStep, match=f"a message of more than {MAX_ENTRIES} map entries"):
        read_next()


@pytest.mark.parametrize(("length", "is_allowed"), [(MAX_LIST_ITEMS, True), (MAX_LIST_ITEMS + 1, False)])
def test_length_of_a_list_is_bounded(length: int, is_allowed: bool) -> None:  # noqa: FBT001  a table
    """The length is read before the items."""
    unpacking = Unpacking()
    unpacking.feed(msgpack.Packer().pack_array_header(length))
    reading = unpacking.open_list("a thing")
    if is_allowed:
        with pytest.raises(StopIteration) as end:
            next(reading)
        assert end.value.value == length
    else:
        with pytest.raises(OutOfStep, match=f"^a thing is a list of {length} items; {MAX_LIST_ITEMS} are the most$"):
            next(reading)
