"""A site that stores files in /uploads, on a host of a lab."""

from collections.abc import Callable

from testbed.containers.hosts import Host
from tests.e2e.readme import PYTHON, containers, write_project
from tests.e2e.terminal import terminal

_LIST = """import pathlib
for path in sorted(pathlib.Path('/uploads').iterdir()):
    print(f'{path.name}={path.read_text()}')"""


class Uploads:
    def __init__(self, host: Host, name: str) -> None:
        self._host, self._name = host, name

    def define(self, others: dict[str, object] | None = None, volume: object = None, **keys: object) -> None:
        """Write the Compose file, which has the volume `files`. `keys` are those of the site."""
        app = {"image": "my-app", "labels": [f"rosterd.hosts={self._name}"], "restart": "always", **keys}
        write_project(self._host, self._name, {"app": app, **(others or {})}, volumes={"files": volume})

    def run(self, script: str, exit_code: int = 0) -> str:
        done = self._host.attempt(f"cd {self._name}; exec 2>&1; {script}")
        print(f"$ {script}\n{done.stdout}")  # noqa: T201  shown if the test fails
        assert done.returncode == exit_code
        return done.stdout

    def deploy(self, options: str = "", exit_code: int = 0) -> str:
        return self.run(f"rosterctl deploy --yes --watch 0 {options}", exit_code)

    def answer(self, script: str, answer: Callable[[], str], exit_code: int = 0) -> list[str]:
        """Run a script at a terminal, and return the questions that it has asked there."""
        questions = []

        def note(question: str) -> str:
            questions.append(question)
            return answer()

        with terminal(note) as device:
            self.run(f"exec <>{device}; {script}", exit_code)
        return questions

    def python(self, code: str, replica: int = 0, user: str = "", service: str = "app") -> str:
        container = containers(self._host, self._name, service)[replica]
        return self._host.docker("exec", f"--user={user}", container, *PYTHON, code)

    def make_folder(self, replica: int = 0) -> None:
        self.python("import os; os.mkdir('/uploads'); os.chown('/uploads', 1234, 1234)", replica, user="0")

    def store(self, name: str, text: str, replica: int = 0) -> None:
        self.python(f"open('/uploads/{name}', 'a').write('{text}')", replica)

    def files(self) -> list[str]:
        return self.python(_LIST).split()
