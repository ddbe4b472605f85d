"""Memoization by identity."""

from weakref import ref

from rosterd.model.memo import once_for_each


class Value:
    def __eq__(self, other):
        return True

    __hash__ = None


def test_result_is_kept_for_the_same_object_and_arguments():
    made = once_for_each(lambda _, number: [number])
    one, equal = Value(), Value()
    first = made(one, 1)
    assert made(one, 1) is first
    assert made(equal, 1) is not first
    assert made(one, 2) == [2]


def test_result_goes_with_its_object():
    """Another object may get the same id."""
    made = once_for_each(lambda _: Value())
    subject = Value()
    result = ref(made(subject))
    assert result() is not None
    del subject
    assert result() is None
