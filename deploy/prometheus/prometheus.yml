# Scrapes the lockctl console and evaluates the alerting rules in alerts.yml. If you already run Prometheus,
# copy the scrape job and the rule_files entry into your configuration.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: lockctl # the LockctlConsoleDown alert selects this job name
    # metrics_path: /locks/metrics   # for a console with --base-path /locks
    static_configs:
      # The Service in ../kubernetes/console.yaml. From another namespace, use lockctl-console.NAMESPACE.svc:8700.
      - targets: ["lockctl-console:8700"]
