"""The part of `make mutants` that needs mutmut, which reads its settings from the folder in which it is imported.

mutmut lacks three kinds of changes that show most about tests. They are added here: a statement is deleted, None is
returned, an operand of `and` or `or` is dropped.
"""

import os
import random
import shutil
import signal
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import libcst as cst
from mutmut.__main__ import _run as run_mutmut
from mutmut.__main__ import collect_source_file_mutation_data, create_mutants
from mutmut.configuration import get_mutants_dir
from mutmut.mutation.diff_apply import get_diff_for_mutant
from mutmut.mutation.mutators import mutation_operators
from mutmut.stats import status_by_exit_code
from mutmut.utils.file_utils import copy_src_dir
from mutmut.utils.format_utils import get_module_from_key

from tools.mutant_report import Mutant, exit_code, report

DEFAULTS: Final = {"SAMPLE": 200, "SEED": 1, "MINUTES": 30}


# --- kinds of changes ------------------------------------------------------------------------------------------------


def none_returned(node: cst.Return) -> Iterator[cst.CSTNode]:
    """Change `return value` to `return None`; for a condition that is the same as `return False`."""
    if node.value is not None and not (isinstance(node.value, cst.Name) and node.value.value in {"None", "False"}):
        yield node.with_changes(value=cst.Name("None"))


def statement_deleted(node: cst.Expr | cst.Raise) -> Iterator[cst.CSTNode]:
    """Change a call that stands alone, or a `raise`, to `pass`."""
    if isinstance(node, cst.Raise) or isinstance(node.value, cst.Call | cst.Await):
        yield cst.Pass()


def operand_dropped(node: cst.BooleanOperation) -> Iterator[cst.CSTNode]:
    """Change `a and b` to `a`, and to `b`."""
    for operand in (node.left, node.right):
        yield operand.with_changes(lpar=[*node.lpar, *operand.lpar], rpar=[*operand.rpar, *node.rpar])


def add_kinds() -> None:
    """Add these changes to those of mutmut."""
    mutation_operators.extend(
        [
            (cst.Return, "return", none_returned),
            (cst.Expr, "statement", statement_deleted),
            (cst.Raise, "statement", statement_deleted),
            (cst.BooleanOperation, "operand", operand_dropped),
        ]
    )


# --- a run -----------------------------------------------------------------------------------------------------------


def draw(modules: Sequence[str], sample: int, seed: int) -> list[str]:
    """Make all mutants, and choose some.

    Returns:
        Their names, the same ones for the same code, modules and seed.
    """
    get_mutants_dir().mkdir(exist_ok=True)
    copy_src_dir()
    create_mutants(1)
    mutants, _ = collect_source_file_mutation_data(mutant_names=())
    names = sorted(name for _, name, _ in mutants if is_in(get_module_from_key(name), modules))
    return random.Random(seed).sample(names, min(sample, len(names)))  # noqa: S311  no secret


def is_in(module: str, wanted: Sequence[str]) -> bool:
    """True if a module is one of those wanted, or in a package that is; all are when none is named."""
    return not wanted or any(f".{name}." in f".{module}." for name in wanted)


def forget_answers() -> None:
    """Empty the caches of functions. Results of the unchanged code would hide a change."""
    modules = [module for name, module in sys.modules.items() if name.startswith(("rosterd.", "serf_rpc."))]
    for known in [value for module in modules for value in vars(module).values() if not isinstance(value, type)]:
        if callable(clear := getattr(known, "cache_clear", None)):
            clear()


def forget(names: Sequence[str]) -> None:
    """Delete the earlier results of these mutants, so that those without a new result count as not tried."""
    for data, name, _ in collect_source_file_mutation_data(mutant_names=names)[0]:
        data.exit_code_by_key[name] = None
        data.save()


def results(names: Sequence[str]) -> Iterator[Mutant]:
    """Yield the result of each of these mutants."""
    for data, name, code in collect_source_file_mutation_data(mutant_names=names)[0]:
        lines = get_diff_for_mutant(name, path=data.path).splitlines()[2:]
        yield Mutant(
            module=get_module_from_key(name),
            place=f"{Path('daemon', *data.path.parts[1:])}:{data.source_span_by_key[name].start_line}",
            before=" ".join(line[1:].strip() for line in lines if line.startswith("-")),
            after=" ".join(line[1:].strip() for line in lines if line.startswith("+")),
            status=status_by_exit_code[code],
        )


def main() -> int:
    """Try a sample of mutants.

    Returns:
        The exit code.
    """
    modules = os.environ.get("MODULES", "").split()
    sample, seed, minutes = (int(os.environ.get(name) or default) for name, default in DEFAULTS.items())
    add_kinds()
    # mutmut copies the tests there again, but would keep those that are deleted here.
    shutil.rmtree(get_mutants_dir() / "tests", ignore_errors=True)
    # The mapping from functions to tests is made again, because a changed function would lack its tests.
    (get_mutants_dir() / "mutmut-stats.json").unlink(missing_ok=True)
    names = draw(modules, sample, seed)
    if names:
        forget(names)
        # mutmut ends in good order after SIGINT.
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        signal.alarm(60 * minutes)
        os.register_at_fork(after_in_child=forget_answers)  # each change is tried in a process of its own
        run_mutmut(names, os.cpu_count() or 1)
        signal.alarm(0)
    tried = [mutant for mutant in results(names) if not mutant.is_equivalent] if names else []
    sys.stdout.write(f"\n{report(tried)}\n")
    return exit_code(tried)


if __name__ == "__main__":
    sys.exit(main())
