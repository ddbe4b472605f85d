"""Runs a command in a container with the user's input and output, as `docker exec --interactive` does."""

import contextlib
import sys
from collections.abc import Callable, Iterator, Sequence

from rosterd_ctl import log
from rosterd_ctl.console import print_message, uninterrupted
from rosterd_ctl.errors import CtlError
from rosterd_ctl.feeder import STDIN, Feeder, may_pause
from rosterd_ctl.output import write_output
from rosterd_ctl.read_ahead import ReadAhead
from rosterd_ctl.remote import terminal
from rosterd_ctl.remote.engine import ALL_FAILURES, describe_error
from rosterd_ctl.remote.execs import STDOUT, Exec, Settings, Stream, StreamCut
from rosterd_ctl.remote.hosts import Host
from rosterd_ctl.remote.idle_timeout import IdleTimeout
from rosterd_ctl.remote.kill import kill

Writer = Callable[[bytes], None]


def _write_errors(data: bytes) -> None:
    with contextlib.suppress(OSError):  # as for our own messages
        sys.stderr.buffer.write(data)
        sys.stderr.buffer.flush()


def attach(
    host: Host,
    container: str,
    command: Sequence[str],
    settings: Settings,
    *,
    source: int = STDIN,
    write_errors: Writer = _write_errors,
) -> int:
    """Run a command to its end, and return its exit code. Raises CtlError if its stream closes before that."""
    with log.engine_exec(host.url, container, command) as outcome:
        process = host.engine.new_exec(container, command, settings, has_input=True)
        try:
            if settings.has_terminal:
                exit_code = _run_at_terminal(host, process)
            else:
                exit_code = _run_with_pipes(host, process, source, write_errors)
        except StreamCut:
            raise stream_closed(host, "The command may still be running.") from None
        outcome.code = exit_code
    return exit_code


def stream_closed(host: Host, consequence: str) -> CtlError:
    """Return the error for a command whose stream has closed too early."""
    return CtlError(
        f"the connection to {host.name} has closed before the command's end, so its input and output may be "
        f"incomplete: if the command was silent for a while, raise ChannelTimeout in that host's sshd\n{consequence}"
    )


def _run_at_terminal(host: Host, process: Exec) -> int:
    with process.started(terminal.rows_and_columns()) as stream, terminal.lent_to(host.engine, process):
        Feeder(STDIN, stream.send, end=stream.close, abort=stream.close).start()
        _copy_output(process, stream, write_output)
    return process.exit_code()


def _run_with_pipes(host: Host, process: Exec, source: int, write_errors: Writer) -> int:
    with contextlib.ExitStack() as stack:
        timeout = stack.enter_context(contextlib.closing(IdleTimeout(host.engine))) if may_pause(source) else None
        with process.started() as stream:
            feeder = Feeder(source, stream.send, stream.end_input, abort=lambda: _abort(host, process, stream))
            with _aborting_if_interrupted(host, process, stream, feeder):
                feeder.start()
                _copy_output(process, stream, write_errors)
        silence_s = stream.closed_at - stream.last_used_at
        feeder.require_readable_source()
        exit_code = process.exit_code()
        if timeout and not feeder.has_ended and timeout.explains(silence_s):
            raise StreamCut
    return exit_code


@contextlib.contextmanager
def _aborting_if_interrupted(host: Host, process: Exec, stream: Stream, feeder: Feeder) -> Iterator[None]:
    """Kill the command if Ctrl-C or a failed write ends the block while input remains unsent."""
    try:
        yield
    except StreamCut:  # the command has seen the end already
        raise
    except BaseException as error:
        with uninterrupted():
            feeder.stop()
            if feeder.has_unsent_input:
                _abort(host, process, stream)
            elif isinstance(error, KeyboardInterrupt) and feeder.has_sent_input:
                print_message("note: the command has its whole input, and goes on")
        raise


def _abort(host: Host, process: Exec, stream: Stream) -> None:
    """Kill the command before its stream closes, which it would take for the end of its input."""
    try:
        if kill(host, process):
            print_message("killed the command, so that it does not take a part of its input for the whole")
    except ALL_FAILURES as error:
        print_message(f"warning: the command may take a part of its input for the whole: {describe_error(error)}")
    stream.close()


def _copy_output(process: Exec, stream: Stream, write_errors: Writer) -> None:
    for descriptor, data in process.output_in(ReadAhead(stream.chunks())):
        if descriptor == STDOUT:
            write_output(data)
        else:
            write_errors(data)
