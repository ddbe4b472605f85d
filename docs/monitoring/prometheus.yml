# What to scrape, on the balancer itself: both interfaces listen on loopback. Where Prometheus is elsewhere, give them
# addresses that it can reach (admin.listen and proxy.stats_bind), and mind who else can reach them. Give rosterd a
# certificate too (admin.tls_certificate_file; here `scheme: https`, and `tls_config` with its authority).
global:
  scrape_interval: 15s
rule_files:
  - rules.yml
scrape_configs:
  - job_name: rosterd
    # RosterdServiceDegraded fires up to this much later. With hundreds of services, prefer 15s.
    scrape_interval: 5s
    static_configs:
      - targets: ['127.0.0.1:9780']
  - job_name: haproxy
    static_configs:
      - targets: ['127.0.0.1:1936']
