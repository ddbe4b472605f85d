"""`make machines`: the Debian packages on whole machines, with systemd as the first process of each.

- `host`      the check that this host can boot machines
- `prepared`  the root file system and the packages, which are kept for later runs
- `machine`   one machine: boot, commands, shutdown, a power cut
- `cluster`   the machines of a test, bare at first, and the packages that they get
- `fleet`     machines with sshd, and a control machine with Ansible

It needs root, and a kernel with namespaces, overlay file systems and control groups of the second version.
"""
