"""`--forks=N` collects the tests once, and runs them in N forks of that process.

Each worker of xdist imports and collects all tests by itself, which is too costly for the thousands of `make test`.
A fork takes one batch of `tests.distribution` after the other, and sends its reports to the parent, which shows them.
No fixture outlives a batch, so a suite with costly session fixtures is better off with xdist.
"""

import multiprocessing
import os
from contextlib import suppress
from itertools import zip_longest
from multiprocessing.connection import wait

import pytest

from tests.distribution import batches_of

FORK = multiprocessing.get_context("fork")
WORKER_PLUGIN = "forked-worker"


def is_fork(config):
    return config.pluginmanager.has_plugin(WORKER_PLUGIN)


class Batches:
    """The tests that no process has taken yet."""

    def __init__(self, items):
        self.all = batches_of(items)
        self._taken = FORK.Value("i", 0)

    def take(self):
        with self._taken.get_lock():
            number = self._taken.value
            self._taken.value += 1
        return self.all[number] if number < len(self.all) else []

    def drop_the_rest(self):
        self._taken.value = len(self.all)


class Forks:
    """The plugin of the parent."""

    def __init__(self, count):
        self._count = count

    def pytest_runtestloop(self, session):
        if session.testsfailed or session.config.option.collectonly:
            return None  # pytest's own loop handles these
        batches = Batches(session.items)
        workers = [Worker(session, batches) for _ in range(min(self._count, len(batches.all)))]
        try:
            _show_reports(session, batches, workers)
        finally:
            batches.drop_the_rest()
            for worker in workers:
                worker.reports.close()
            for worker in workers:
                worker.process.join()
        for worker in workers:
            if not worker.is_done:
                session.shouldfail = f"a worker ended with code {worker.process.exitcode} in or after {worker.test}"
        if reason := session.shouldfail or session.shouldstop:
            raise session.Failed(reason)
        return True


def _show_reports(session, batches, workers):
    config = session.config
    running = {worker.reports: worker for worker in workers}
    while running:
        for pipe in wait(running):
            try:
                message = pipe.recv()
            except EOFError:
                del running[pipe]
                continue
            if message is None:
                running[pipe].is_done = True
                continue
            report = config.hook.pytest_report_from_serializable(config=config, data=message)
            running[pipe].test = report.nodeid
            config.hook.pytest_runtest_logreport(report=report)
        if session.shouldfail or session.shouldstop:
            batches.drop_the_rest()


class Worker:
    """A fork that runs tests. It sends each report through a pipe, and None when no batch is left."""

    def __init__(self, session, batches):
        self.test = "its start"
        self.is_done = False
        self._config = session.config
        self.reports, self._to_parent = FORK.Pipe(duplex=False)
        directory = self._config._tmp_path_factory.mktemp("w")
        self.process = FORK.Process(target=self._run, args=(session, batches, directory))
        self.process.start()
        self._to_parent.close()

    def _run(self, session, batches, directory):
        self.reports.close()
        self._separate_output()
        self._config._tmp_path_factory._basetemp = directory
        self._config.pluginmanager.register(self, WORKER_PLUGIN)
        try:
            with suppress(KeyboardInterrupt, BrokenPipeError):  # the parent has been interrupted, and says so
                while batch := batches.take():
                    for item, following in zip_longest(batch, batch[1:]):
                        self._config.hook.pytest_runtest_protocol(item=item, nextitem=following)
                self._to_parent.send(None)
        finally:
            session._setupstate.teardown_exact(None)

    def _separate_output(self):
        """Capture into files of this process, and leave the terminal to the parent."""
        capture = self._config.pluginmanager.getplugin("capturemanager")
        capture.stop_global_capturing()
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        capture.start_global_capturing()
        capture.suspend_global_capture()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report):
        self._to_parent.send(self._config.hook.pytest_report_to_serializable(config=self._config, report=report))
