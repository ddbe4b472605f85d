"""Cuts the agent's byte stream into msgpack objects, and decodes each within bounds. No I/O, no clock.

A few bytes on the wire can become many objects in memory: an empty map is one byte there and 64 bytes here. So the
stream is cut into objects first, by a pass that makes no Python object, and only a whole object is decoded. Rules:

- Every message of the protocol is a map. What can be as long as the cluster is large (lists, and the maps of a report
  on keys), the caller opens and reads one by one.
- A message is bounded in bytes by `MAX_MESSAGE_BYTES` and in map entries, those of nested maps included, by
  `MAX_ENTRIES`; a map that is decoded whole by `MAX_MAP_ENTRIES`, what is opened by `MAX_LIST_ITEMS`; nesting by the
  decoder's own stack.
- A length that the stream announces reserves no memory.
- Whatever exceeds a bound, and memory that is not there, raises `OutOfStep`. The stream then has no known position.
"""

from collections.abc import Callable, Generator
from typing import Final, TypeAlias, cast

import msgpack

from serf_rpc.errors import OutOfStep
from serf_rpc.seen_members import SeenMembers

MAX_MESSAGE_BYTES: Final = 16 * 1024 * 1024
"""Bytes of one message. 10,000 members take 2 MB; the rest is for long names and full tags."""

MAX_ENTRIES: Final = 1_000_000
"""Map entries of one message. 10,000 members with 20 tags each have 330,000."""

MAX_MAP_ENTRIES: Final = 256
"""Entries of one map. Serf bounds all tags of a member to 512 bytes, so to fewer than 200."""

MAX_LIST_ITEMS: Final = 65_536
"""Items of one list, so members too."""

MAX_FEED_BYTES: Final = 65_536
"""Bytes that are taken in at once: what is held of a message is checked at least this often."""

_NIL: Final = 0xC0

Map: TypeAlias = dict[object, object]
type Partial[T] = Generator[None, None, T]
"""Yields whenever it needs more bytes, and returns what it reads."""


class Unpacking:
    """Reads the objects of one stream. Feed it at most `MAX_FEED_BYTES` at a time, and read until more is needed."""

    def __init__(self) -> None:
        self._cutter = msgpack.Unpacker(max_buffer_size=MAX_MESSAGE_BYTES + MAX_FEED_BYTES)
        self._bytes = bytearray()
        self._start = 0
        self._message_start = 0
        self._entries = 0
        self.seen = SeenMembers()
        """The members that have come so far."""

    def feed(self, data: bytes) -> None:
        """Take bytes of the stream."""
        self._bytes += data
        self._cutter.feed(data)

    @property
    def is_within_message(self) -> bool:
        """Whether a part of the next message has come."""
        return bool(self._bytes) or self._start > self._message_start

    def check_length(self) -> None:
        """Check the message that has begun and is not complete, once all that can be read of it was read.

        Raises:
            OutOfStep: it is too long.
        """
        if self._start + len(self._bytes) - self._message_start > MAX_MESSAGE_BYTES:
            raise OutOfStep(f"a message of more than {MAX_MESSAGE_BYTES} bytes")

    def begin_message(self) -> None:
        """Count bytes and entries anew."""
        self._message_start = self._start
        self._entries = 0

    def map(self, where: str) -> Partial[Map]:
        """Read a map; `where` names it in an error."""
        for _ in range(2 * (yield from self._map_header(where))):
            yield from self._wait_for(self._cutter.skip)
        return cast("Map", self.decode(self._taken(), where))  # the header was that of a map

    def open_map(self, where: str, max_entries: int = MAX_MAP_ENTRIES) -> Partial[int]:
        """Read how many entries a map has; its keys and values come next, one by one."""
        length = yield from self._map_header(where, max_entries)
        self._drop()
        return length

    def open_list(self, where: str) -> Partial[int]:
        """Read how many items a list has; they come next, one by one."""
        length: int = yield from self._wait_for(self._cutter.read_array_header, f"{where} is no list")
        if length > MAX_LIST_ITEMS:
            raise OutOfStep(f"{where} is a list of {length} items; {MAX_LIST_ITEMS} are the most")
        self._drop()
        return length

    def item(self, where: str) -> Partial[object]:
        """Read one object of any kind but a list with items."""
        yield from self._wait_for(self._cutter.skip)
        return self.decode(self._taken(), where)

    def raw_items(self, count: int) -> Generator[bytes | None]:
        """Yield the bytes of each of the next objects, and None whenever the next one is not complete."""
        for _ in range(count):
            yield from self._wait_for(self._cutter.skip)
            yield self._taken()

    def take_nil(self) -> Partial[bool]:
        """Pass over the next object if it is nil, which Go sends for a list or map that was never made."""
        while not self._bytes:
            yield
        if self._bytes[0] != _NIL:
            return False
        yield from self.skip()
        return True

    def skip_map(self, where: str) -> Partial[None]:
        """Pass over a map without decoding it."""
        for _ in range(2 * (yield from self._map_header(where))):
            yield from self._wait_for(self._cutter.skip)
        self._drop()

    def skip(self) -> Partial[None]:
        """Pass over one object without decoding it."""
        yield from self._wait_for(self._cutter.skip)
        self._drop()

    # --- inside -------------------------------------------------------------------------------------------------

    def _map_header(self, where: str, max_entries: int = MAX_MAP_ENTRIES) -> Partial[int]:
        length: int = yield from self._wait_for(self._cutter.read_map_header, f"{where} is no map")
        if length > max_entries:
            raise OutOfStep(f"{where} is a map of {length} entries; {max_entries} are the most")
        return length

    def _wait_for[T](self, read: Callable[[], T], misfit: str = "") -> Partial[T]:
        while True:
            try:
                return read()
            except msgpack.OutOfData:
                yield
            except (ValueError, msgpack.exceptions.UnpackException) as error:
                raise OutOfStep(misfit or _undecodable(error)) from None

    def decode(self, raw: bytes, where: str) -> object:
        """Decode the bytes of one object of the message."""
        try:
            return msgpack.unpackb(raw, raw=True, max_array_len=0, max_map_len=MAX_MAP_ENTRIES, object_hook=self._count)
        except (ValueError, msgpack.exceptions.UnpackException) as error:
            raise OutOfStep(f"{where}: {_undecodable(error)}") from None
        except MemoryError:
            raise OutOfStep(f"{where}: there is no memory to decode it") from None

    def _count(self, decoded: Map) -> Map:
        self._entries += 1 + len(decoded)
        if self._entries > MAX_ENTRIES:
            raise OutOfStep(f"a message of more than {MAX_ENTRIES} map entries")
        return decoded

    def _taken(self) -> bytes:
        end = self._cutter.tell()
        length = end - self._start
        taken = bytes(self._bytes[:length])
        del self._bytes[:length]
        self._start = end
        return taken

    def _drop(self) -> None:
        end = self._cutter.tell()
        del self._bytes[: end - self._start]
        self._start = end


def _undecodable(error: Exception) -> str:
    return f"undecodable bytes: {str(error) or type(error).__name__}"
