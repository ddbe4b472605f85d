"""The tested versions of HAProxy and Serf, and other programs that Debian lacks.

- `versions`  the versions and their sources
- `fetch`     installs one into `.programs/`: `make haproxy VERSION=3.4`, `make serf VERSION=0.10.1`
- `packages`  makes Debian packages of another release run on this one
- `conda`     installs a program of conda-forge
"""
