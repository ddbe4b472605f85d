"""Lets Jinja parse and compile each distinct text once in a process and its forks.

Hundreds of tests compile the same shipped template, each under another path, and that is half of the CPU time of a
daemon's start. Only the library's own pure steps are cached, by their input, and no error is: rosterd still analyses,
rewrites and renders each template.
"""

import hashlib
import io
import pickle
from types import CodeType

from jinja2 import Environment, nodes

_parse, _compile = Environment.parse, Environment.compile
_trees, _codes = {}, {}


def install():
    Environment.parse = cached_parse
    Environment.compile = cached_compile


def cached_parse(environment, source, *names):
    """Return a new tree each time, since the caller may rewrite it."""
    key = environment.lexer, tuple(environment.extensions), source
    if key not in _trees:
        _trees[key] = _pickled(_parse(environment, source, *names), environment)
    return _Unpickler(_trees[key], environment).load()


def cached_compile(environment, source, name=None, filename=None, **options):
    if options or filename is None or not isinstance(source, nodes.Template):
        return _compile(environment, source, name, filename, **options)
    key = type(environment), name, hashlib.blake2b(_pickled(source, environment)).digest()
    if key not in _codes:
        _codes[key] = _compile(environment, source, name, filename)
    return _in_file(_codes[key], filename)


def _in_file(code, filename):
    """Error messages take a template's path from its code."""
    constants = (_in_file(each, filename) if isinstance(each, CodeType) else each for each in code.co_consts)
    return code.replace(co_filename=filename, co_consts=tuple(constants))


def _pickled(tree, environment):
    """Each node refers to its environment, for which the pickle only has a placeholder."""
    buffer = io.BytesIO()
    pickler = pickle.Pickler(buffer)
    pickler.dispatch_table = {type(environment): lambda _: (Environment, ())}
    pickler.dump(tree)
    return buffer.getvalue()


class _Unpickler(pickle.Unpickler):
    def __init__(self, pickled, environment):
        super().__init__(io.BytesIO(pickled))
        self._environment = environment

    def find_class(self, module, name):
        if name == Environment.__name__:
            return lambda: self._environment
        return super().find_class(module, name)
