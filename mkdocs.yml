# The manual as a site: `make docs`. The hook makes the paths in `nav` relative to this folder.
site_name: rosterd
site_dir: build/site
hooks: [tools/site_files.py]
use_directory_urls: false

# Each warning fails the build.
strict: true
validation:
  absolute_links: warn
  anchors: warn
  omitted_files: warn
  unrecognized_links: warn

theme:
  name: mkdocs
  # It would load a script from another site.
  highlightjs: false
plugins: [search]

markdown_extensions:
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  # Code blocks inside of lists.
  - pymdownx.superfences

nav:
  - Start:
      - Quick starts: README.md
      - Contents: docs/README.md
      - Concepts: docs/guide/concepts.md
      - Alerts: docs/guide/alerts.md
      - Troubleshooting: docs/guide/troubleshooting.md
  - HAProxy follows your Serf cluster:
      - Tutorial: docs/guide/tutorial.md
      - Coming from HAProxy: docs/setups/from-haproxy.md
      - What happens to your servers: docs/guide/servers.md
      - Running your balancer: docs/setups/running.md
      - Debian packages: docs/setups/debian.md
      - Ansible and autoscalers: docs/setups/ansible.md
      - Manual installation: docs/setups/by-hand.md
      - Container images: docs/setups/images.md
      - Rolling restarts: docs/setups/rolling.md
      - A shared address: docs/setups/shared-address.md
      - Examples: examples/README.md
  - Deploy a Compose project:
      - How rosterctl works: docs/guide/rosterctl.md
      - Sites: docs/guide/sites.md
      - HTTPS: docs/guide/https.md
      - Deploys: docs/guide/deploys.md
      - Access: docs/guide/access.md
      - Settings: docs/guide/settings.md
      - Hosts: docs/guide/hosts.md
      - Daily work: docs/guide/monitoring.md
      - Backup and upgrade: docs/guide/backup.md
      - Moving data: docs/guide/data.md
      - Without rosterctl:
          - The shell scripts: docs/setups/scripts.md
          - Sidecars: docs/setups/sidecars.md
          - Swarm: docs/setups/swarm.md
  - Reference:
      - Commands: docs/reference/commands.md
      - Labels: docs/reference/labels.md
      - Settings: docs/reference/settings.md
      - Deploys: docs/reference/deploys.md
      - A plan's checks: docs/reference/checks.md
      - Projects: docs/reference/projects.md
      - Commands between releases: docs/reference/daily-work.md
      - Routing: docs/reference/routing.md
      - Traffic: docs/reference/traffic.md
      - Certificates: docs/reference/certificates.md
      - Access: docs/reference/access.md
      - Hosts: docs/reference/hosts.md
      - Templates: docs/reference/templates.md
      - Applying an edit: docs/reference/apply.md
      - What check finds: docs/reference/findings.md
      - Monitoring: docs/reference/monitoring.md
      - Prometheus and Grafana: docs/monitoring/README.md
      - Metrics: docs/reference/metrics.md
      - Log events: docs/reference/log-events.md
      - Exit codes: docs/reference/exit-codes.md
      - Manual states: docs/reference/manual-states.md
      - Long outages: docs/reference/outages.md
      - Limits: docs/reference/limits.md
  - Project:
      - Upgrade notes: docs/project/upgrade-notes.md
      - Changelog: CHANGELOG.md
      - Comparison: docs/project/comparison.md
      - Benchmark: docs/project/benchmark.md
      - Security: SECURITY.md
      - Design: docs/project/design.md
      - Architecture: docs/project/architecture.md
      - Contributing: CONTRIBUTING.md
      - The demo: docs/project/demo.md
      - The soak test: docs/project/soak.md
      - The lab's questions: docs/project/lab.md
