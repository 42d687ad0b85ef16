# SPDX-License-Identifier: LGPL-2.1-or-later
# Alert rules for Prometheus; see synod-exporter(8). They expect the job name "synod".
# Every node reports the whole cluster, so the rules about the cluster merge the reports with "max by".
groups:
  - name: synod
    rules:
      - alert: SynodAgentDown
        expr: synod_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The agent of {{ $labels.instance }} does not answer, or is not a member."
          description: "See: systemctl status synod.service"

      - alert: SynodExporterDown
        expr: up{job="synod"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: "See: systemctl status synod-exporter.socket"

      - alert: SynodClusterUnreachable
        expr: max by (job, cluster) (up{job="synod"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus can scrape no node of the cluster."
          description: "See: synodctl status"

      - alert: SynodNoQuorum
        expr: synod_quorate == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum."
          description: "See: synodctl quorum"

      - alert: SynodStateOutdated
        expr: synod_state_current == 0 and synod_quorate == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a quorum, but does not take part in the cluster."
          description: "See: synodctl status"

      - alert: SynodLeaseLate
        expr: max_over_time(synod_lease_age_seconds[5m]) > synod_lease_stop_age_seconds * 0.75
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has renewed its lease late, or not at all."
          description: "See: journalctl -u synod.service"

      - alert: SynodSlowCommits
        expr: histogram_quantile(0.5, rate(synod_commit_duration_seconds_bucket[10m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Most commits of {{ $labels.instance }} take more than 0.5 s."
          description: "See: journalctl -u synod.service"

      - alert: SynodWatchdogMissing
        expr: synod_watchdog_state{state="missing"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The watchdog of {{ $labels.instance }} does not run."
          description: "See: systemctl status synod-watchdog.service"

      - alert: SynodCertificateExpiring
        expr: synod_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days."
          description: "See: synodctl status"

      - alert: SynodNodeDown
        expr: max by (job, cluster, node) (synod_node_state{state!~"online|drained|left"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} is not online."
          description: "See: synodctl list-nodes"

      - alert: SynodNodeFenced
        expr: max by (job, cluster, node) (increase(synod_fencings_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} was fenced."
          description: "See: synodctl history {{ $labels.node }}"

      - alert: SynodLinkFaulty
        expr: max by (job, cluster, node, link) (synod_link_state{state!~"up|unknown|unused"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Link {{ $labels.link }} of {{ $labels.node }} has a fault."
          description: "See: synodctl status"

      # The other critical alerts name their objects. This one covers every remaining cause.
      - alert: SynodCritical
        expr: >-
          max by (job, cluster) (synod_health and on (job, instance) synod_quorate == 1) == 2
          unless on (job, cluster) ALERTS{alertname=~"SynodUnitCritical|SynodCriticalAlarm"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The health of the cluster is critical."
          description: "See: synodctl is-healthy"

      - alert: SynodUnitCritical
        expr: max by (job, cluster, unit) (synod_unit_health) == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.unit }} is down, cannot stop, or runs on too many nodes."
          description: "See: synodctl status {{ $labels.unit }}"

      - alert: SynodUnitDegraded
        expr: max by (job, cluster, unit) (synod_unit_health) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.unit }} has failed before, or does not run as configured."
          description: "See: synodctl status {{ $labels.unit }}"

      - alert: SynodCriticalAlarm
        expr: max by (job, cluster, kind) (synod_alarms{kind=~"fencing-failed|conflict|stop-failed|rogue"})
        labels: {severity: critical}
        annotations:
          summary: "There is an alarm of the kind {{ $labels.kind }}."
          description: "See: synodctl status"

      - alert: SynodAlarm
        expr: max by (job, cluster, kind) (synod_alarms{kind!~"fencing-failed|conflict|stop-failed|rogue"})
        labels: {severity: warning}
        annotations:
          summary: "There is an alarm of the kind {{ $labels.kind }}."
          description: "See: synodctl status"

      - alert: SynodPaused
        expr: max by (job, cluster) (synod_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The cluster is paused, and recovers no unit."
          description: "See: synodctl status"

      - alert: SynodSiteUnreachable
        expr: max by (job, cluster, site) (synod_site_reachable) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The site {{ $labels.site }} is unreachable."
          description: "See: synodctl list-sites"
