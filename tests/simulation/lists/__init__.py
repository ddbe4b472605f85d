"""Histories of lists, maps and a tool that changes them through HAProxy's socket.

`histories` has the steps, and `laws` judges their log without any code of the daemon. `balancer` runs the daemon's own
loop beside the model in `haproxy`, in `virtual_time`. tests/contract/test_simulated_lists.py holds that model to the
real HAProxy, and tests/scenarios/test_list_histories.py plays the same steps on real processes.
"""
