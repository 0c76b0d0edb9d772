# Alert rules for Prometheus: rule_files: ['alerts.yml']. All replicas have the same rules.
#
# A counter appears with its first incident, and ends with its process. So increase() would miss the first incident,
# and a sum of all replicas would fall in a deployment. Three rules therefore judge each counter alone, in three lines:
#   1. Take each counter,
#   2. unless it had the same value a few minutes ago, which last_over_time() also finds after a failed scrape,
#   3. and no successful scrape has lacked it since. Otherwise, its replica has restarted and has counted again.
groups:
  - name: locks
    rules:
      - alert: LockHolderHangs
        expr: max by (lock_service, lock_operation) (lock_hold_contended) > 30
        for: 30s
        annotations:
          summary: '{{ $labels.lock_operation }} has held a key for {{ $value | humanizeDuration }}, and blocks others.'
          action: Open the lock dashboard. It names the process, and can free the key.

      - alert: LocksLost
        expr: >-
          sum by (lock_service, error_type, lock_loss_cause) (lock_losses_total{error_type=~"lease-expired|not-found"}
          unless (lock_losses_total == last_over_time(lock_losses_total[2m] offset 5m)
          unless count_over_time(lock_losses_total[5m]) < on (job, instance) group_left max by (job, instance) (sum_over_time(up[5m]))))
        annotations:
          summary: 'Code ran without its lock ({{ $labels.error_type }} {{ $labels.lock_loss_cause }}).'
          action: >-
            Cause process: look for code that blocks the event loop. Cause backend: check the server with the locks. Type
            not-found: it has lost data. Check what was written meanwhile.

      - alert: LockBackendFails
        expr: >-
          sum by (lock_service) (lock_not_acquired_total{error_type="backend"}
          unless (lock_not_acquired_total == last_over_time(lock_not_acquired_total[2m] offset 1m)
          unless count_over_time(lock_not_acquired_total[1m]) < on (job, instance) group_left max by (job, instance) (sum_over_time(up[1m]))))
        annotations:
          summary: Callers get no locks, because the server with the locks does not answer.
          action: Check that server. Locked methods fail with status 503 until it answers.

      - alert: LocksBusy
        # A call that gives up within 0.1 s did not want to wait, as with onBusy: 'skip'.
        expr: >-
          sum by (lock_service, lock_operation) (rate(lock_wait_duration_count{error_type="busy"}[5m]))
          - sum by (lock_service, lock_operation) (rate(lock_wait_duration_bucket{error_type="busy", le="0.1"}[5m]))
          > 0.1 * sum by (lock_service, lock_operation) (rate(lock_wait_duration_count[5m]))
        for: 5m
        annotations:
          summary: 'More than a tenth of the calls of {{ $labels.lock_operation }} give up waiting for their lock.'
          action: Do less under the lock, lock smaller parts with a key for each, or raise waitMs.

      - alert: JobDidNotRun
        # A job that is blocked keeps skipping, so its counter needs no third line.
        expr: >-
          sum by (lock_job, lock_job_outcome) (lock_job_ticks_total{lock_job_outcome=~"failed|crashed|missed|unknown"}
          unless (lock_job_ticks_total == last_over_time(lock_job_ticks_total[2m] offset 5m)
          unless count_over_time(lock_job_ticks_total[5m]) < on (job, instance) group_left max by (job, instance) (sum_over_time(up[5m]))))
          or label_replace(sum by (lock_job) (lock_job_repeated_skips_total
          unless lock_job_repeated_skips_total == last_over_time(lock_job_repeated_skips_total[2m] offset 5m)), "lock_job_outcome", "skipped", "", "")
        annotations:
          summary: 'A tick of {{ $labels.lock_job }} did not run to its end ({{ $labels.lock_job_outcome }}).'
          action: >-
            The log and the lock dashboard name the tick. Check whether its work is done. Outcome skipped: an earlier run
            or another caller has had the key for three minutes, so check whether it hangs.
