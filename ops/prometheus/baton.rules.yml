# Alerts for conditions that need an operator. Check: promtool check rules ops/prometheus/baton.rules.yml
# Scrape /metrics of health.listen (or of admin.listen) on all nodes of one cluster, under the job name `baton`.
groups:
  - name: baton
    rules:
      # The nodes in maintenance: all nodes know of the drain, and another node accepts the mail.
      - record: peer:baton_drained:planned
        expr: min by (peer) (baton_drained) == 1 and on () max(baton_ready) == 1
      # The same nodes by instance, also after they have stopped.
      - record: instance:baton_drained:planned
        expr: max by (instance) (last_over_time(baton_node_info[1d]) and on (peer) peer:baton_drained:planned)
      - alert: BatonDrainForgotten
        expr: max by (peer) (baton_drained) == 1
        for: 4h
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.peer }} has been drained for four hours"
          description: "If its maintenance is finished, start it and run: baton resume {{ $labels.peer }}"
      - alert: BatonDrainStuck
        expr: baton_handing_over == 1
        for: 15m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not finish its drain"
          description: "It has not handed over its journals, so their mail may wait. Check: baton status; baton journals"
      - alert: BatonDown
        expr: up{job="baton"} == 0 unless on (instance) instance:baton_drained:planned
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "The process has exited or hangs; its queue remains on disk. Check: systemctl status baton; journalctl -u baton -n 50"
      - alert: BatonNotReady
        expr: baton_ready == 0 unless on (instance) instance:baton_drained:planned
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is not accepting mail"
          description: "baton status shows the cause and the remedy."
      - alert: BatonNotDelivering
        expr: >-
          min(baton_delivering unless on (instance) instance:baton_drained:planned) == 0
          and sum(baton_recent_messages{outcome=~"in_time|late"}) == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "no mail is being delivered"
          description: "baton status shows the cause, or else the commonest reply."
      # Maintenance excuses only the lost redundancy. If another node fails meanwhile, BatonNodeDown pages.
      - alert: BatonDegraded
        expr: >-
          (max(baton_degraded) == 1 unless on () peer:baton_drained:planned)
          or max(baton_problem_degraded{name!~"node-down|none-may-fail"} unless on (instance) instance:baton_drained:planned)
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "the cluster is degraded"
          description: "baton status shows the cause and the remedy."
      - alert: BatonCrashed
        expr: max by (name) (baton_problem{name=~"quarantined|node-crashed"}) == 1
        labels: { severity: page }
        annotations:
          summary: "a node has crashed"
          description: "For details, run: baton quarantine list"
      - alert: BatonProblem
        expr: >-
          max by (name) (baton_problem{name!="node-drained"})
          unless (max by (name) (baton_problem{name=~"node-down|none-may-fail"}) and on () peer:baton_drained:planned)
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "baton status shows {{ $labels.name }}"
          description: "For details, run: baton explain {{ $labels.name }}"
      - alert: BatonNodeDown
        expr: max by (peer) (baton_peer_up) == 0 unless on (peer) peer:baton_drained:planned
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "no node can reach {{ $labels.peer }}"
          description: "The other nodes have taken over its mail. Run systemctl start baton on it, or if it is permanently lost: baton node forget {{ $labels.peer }}"
      - alert: BatonPartition
        expr: min by (peer) (baton_peer_up) == 0 and max by (peer) (baton_peer_up) == 1
        for: 1m
        labels: { severity: ticket }
        annotations:
          summary: "only some nodes can reach {{ $labels.peer }}"
          description: "The network between the nodes has a partial or one-way failure. Check: baton nodes; baton doctor"
      - alert: BatonNoneMayFail
        expr: >-
          min by (instance) (baton_nodes_may_fail) == 0 and count by (instance) (baton_peer_up) > 1
          unless on () peer:baton_drained:planned
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: no mail will be accepted if one more node fails"
          description: "baton status shows what is missing. Before stopping another node, run: baton wait --for can-lose-one"
      - alert: BatonCopyLags
        expr: sum by (peer) (baton_copy_lag_bytes) > 64 * 1024 * 1024 unless on (peer) peer:baton_drained:planned
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }}'s copies are {{ $value | humanize1024 }}B behind"
          description: "The node is down, or its disk or network is too slow. Check: baton journals"
      - alert: BatonClocksApart
        expr: abs(baton_clock_offset_seconds) > 5
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.peer }}'s clock differs by {{ $value | humanizeDuration }} from that of {{ $labels.instance }}"
          description: "Timestamps and retry times are wrong; leases are not affected. Run timedatectl on both nodes."
      - alert: BatonTakeovers
        expr: sum(increase(baton_takeovers_total[15m])) > 20
        labels: { severity: ticket }
        annotations:
          summary: "journals changed owner {{ $value | humanize }} times in 15 minutes"
          description: "Nodes repeatedly fail or lose contact with each other. Check: baton events"
      - alert: BatonUpstreamDown
        expr: baton_upstream_up == 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: upstream {{ $labels.upstream }} is not accepting mail"
          description: "Check: baton upstreams show {{ $labels.upstream }}"
      - alert: BatonNoUpstream
        expr: max by (instance) (baton_upstream_up) == 0 unless on (instance) instance:baton_drained:planned
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }}: no upstream is accepting mail"
          description: "No mail is being delivered. Messages do not bounce before their lifetime ends. Check: baton status"
      - alert: BatonMailWaits
        expr: baton_queue_oldest_seconds{state="due"} > 300
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: mail that is due has waited {{ $value | humanizeDuration }}"
          description: "The upstreams are too slow or too few for the incoming volume. Check: baton queue summary --by upstream"
      - alert: BatonUncertain
        expr: increase(baton_uncertain_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize }} recipients may have received a message twice"
          description: "An upstream did not reply to the final dot, or a node stopped before the reply. Check: baton queue list --uncertain"
      - alert: BatonDiskFills
        expr: predict_linear(baton_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: the data directory will be full within four hours"
          description: "Below node.minimumFree, no mail is accepted (452). Check: df -h; baton queue summary"
      - alert: BatonSlowDisk
        expr: baton_problem{name="disk-slow"} == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: disk writes take more than half a second"
          description: "Every 250 reply waits for a disk sync. Check: iostat -x 5"
      - alert: BatonCertificateExpires
        expr: >-
          baton_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          unless baton_certificate_expiry_timestamp_seconds - time() >= baton_certificate_lifetime_seconds / 5
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.file }} expires in {{ $value | humanizeDuration }}"
          description: "Replace the certificate and key files; Baton loads them by itself. Check: baton doctor"
