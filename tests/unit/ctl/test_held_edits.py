"""What `rosterctl setup` does with an edit that the balancer holds for its health checks."""

import json
from types import SimpleNamespace

import pytest

from rosterd_ctl.cluster import settings
from rosterd_ctl.errors import CtlError

GOOD, TYPO = ({settings.MAIN: content} for content in (b"/health", b"/helth"))
HELD = "all servers of shop fail the new check"


class Balancer:
    """Its daemon tries an edit for three commands, and then holds `TYPO`. Meanwhile its status has the old error."""

    name = url = image = settings = "lb1"

    def __init__(self, files=GOOD, error="", *, holds=True):
        self.files, self.error, self.holds = dict(files), error, holds
        self.trial_left = 0
        self.options = []
        self.engine = SimpleNamespace(execute=self.execute, balancer=self)

    def write(self, files):
        self.files |= files
        self.trial_left = 3

    def judge(self):
        self.trial_left = 0
        self.error = HELD if self.holds and self.files == TYPO and "--allow-down=shop" not in self.options else ""

    def execute(self, _container, command):
        if self.trial_left == 1:
            self.judge()
        self.trial_left = max(self.trial_left - 1, 0)
        match command[command.index("rosterd") + 1 :]:
            case ["reload", "--help"]:
                return 0, "--if-changed --allow-down" if self.holds else "--if-changed", ""
            case ["reload", "--if-changed", *options]:
                self.options += options
                self.judge()
                return int(bool(self.error)), "", self.error
            case ["plan"]:
                return int(bool(self.trial_left or self.error)), "", ""
            case ["status", _]:
                return 0, json.dumps({"blueprint": {"error": self.error}}), ""
        return 0, "", ""


@pytest.fixture(autouse=True)
def _without_engine(monkeypatch):
    monkeypatch.setattr("time.sleep", lambda _: None)
    monkeypatch.setattr(settings, "read", lambda engine, *_: dict(engine.balancer.files))
    monkeypatch.setattr(settings, "write", lambda engine, _image, _folder, files: engine.balancer.write(files))


def send(files, balancer, *allowed_down):
    settings.Edit(files, [balancer]).apply(balancer, allowed_down)


@pytest.mark.parametrize("allowed_down", [(), ("blog",)])
def test_held_edit_is_reported_and_taken_back(allowed_down):
    balancer = Balancer()
    with pytest.raises(CtlError, match=HELD):
        send(TYPO, balancer, *allowed_down)
    assert balancer.files == GOOD


@pytest.mark.parametrize("before", [Balancer, lambda: Balancer(TYPO, HELD)], ids=["sent", "saved on the host"])
def test_option_lets_the_edit_in(before):
    balancer = before()
    send(TYPO, balancer, "blog", "shop")
    assert (balancer.files, balancer.error) == (TYPO, "")
    assert balancer.options == ["--allow-down=blog", "--allow-down=shop"]


def test_error_of_the_earlier_edit_is_not_taken_for_the_verdict():
    balancer = Balancer(TYPO, HELD)
    send(GOOD, balancer)
    assert balancer.files == GOOD


def test_balancer_without_the_option_does_not_get_it():
    balancer = Balancer(holds=False)
    send(TYPO, balancer, "shop")
    assert (balancer.files, balancer.options) == (TYPO, [])
