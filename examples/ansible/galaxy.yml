---
namespace: rosterd
name: fleet
version: 0.14.0
readme: README.md
authors: [the authors of rosterd]
description: Installs rosterd's Debian packages on balancers and machines, and applies edits without an outage
license: [Apache-2.0]
tags: [linux, networking, haproxy]
# The example's own values. In a collection, they would take precedence over those of its user.
build_ignore: [ansible.cfg, group_vars, host_vars, inventory.ini, packages, private, rosterd, user-data, .ansible]
