"""What the daemon knows of HAProxy and of its manual states after some observations, without the loop."""

from rosterd.reconcile.manual.worker import WorkerStates
from rosterd.reconcile.state.haproxy import HAProxyState


class Observed(HAProxyState):
    def __init__(self, now):
        super().__init__(now)
        self.manual = WorkerStates()

    def update(self, *arguments):
        if taken_out := super().update(*arguments):
            self.manual.update(taken_out)

    def update_from_old_worker(self, *arguments):
        self.manual.update(super().update_from_old_worker(*arguments))
