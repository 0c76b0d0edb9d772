# Alert rules for Prometheus: rule_files: ['alerts.yml']. All replicas have the same rules.
groups:
  - name: locks
    rules:
      - alert: LockHolderHangs
        expr: max by (lock_service, lock_operation) (lock_hold_contended) > 30
        for: 30s
        annotations:
          summary: '{{ $labels.lock_operation }} has held a key for {{ $value | humanizeDuration }} while others wait for it.'
          action: Open the lock dashboard. It names the process, and can free the key.

      - alert: LocksLost
        # A counter appears with its first loss, so increase() would miss that one. After a failed scrape, offset
        # alone would find no counter, and take all earlier losses for new ones.
        expr: >-
          sum by (lock_service, error_type, lock_loss_cause) (lock_losses_total{error_type=~"lease-expired|not-found"})
          > (sum by (lock_service, error_type, lock_loss_cause) (last_over_time(lock_losses_total[2m] offset 5m))
          or 0 * sum by (lock_service, error_type, lock_loss_cause) (lock_losses_total))
        annotations:
          summary: 'Code ran without its lock ({{ $labels.error_type }} {{ $labels.lock_loss_cause }}).'
          action: >-
            Cause process: look for code that blocks the event loop. Cause backend: check the server with the locks. Type
            not-found: it has lost data. Check what was written meanwhile.

      - alert: LockBackendFails
        expr: >-
          sum by (lock_service) (lock_not_acquired_total{error_type="backend"})
          > (sum by (lock_service) (last_over_time(lock_not_acquired_total{error_type="backend"}[2m] offset 1m))
          or 0 * sum by (lock_service) (lock_not_acquired_total{error_type="backend"}))
        annotations:
          summary: Callers get no locks, because the server with the locks does not answer.
          action: Check that server. Locked methods fail with status 503 until it answers.

      - alert: LocksBusy
        expr: >-
          sum by (lock_service, lock_operation) (rate(lock_wait_duration_count{error_type="busy"}[5m]))
          > 0.1 * sum by (lock_service, lock_operation) (rate(lock_wait_duration_count[5m]))
        for: 5m
        annotations:
          summary: 'More than a tenth of the calls of {{ $labels.lock_operation }} give up waiting for their lock.'
          action: Do less under the lock, lock smaller parts with a key for each, or raise waitMs.

      - alert: JobDidNotRun
        expr: >-
          sum by (lock_job, lock_job_outcome) (lock_job_ticks_total{lock_job_outcome=~"failed|crashed|missed|unknown"})
          > (sum by (lock_job, lock_job_outcome) (last_over_time(lock_job_ticks_total[2m] offset 5m))
          or 0 * sum by (lock_job, lock_job_outcome) (lock_job_ticks_total))
          or label_replace(sum by (lock_job) (lock_job_repeated_skips_total)
          > (sum by (lock_job) (last_over_time(lock_job_repeated_skips_total[2m] offset 5m))
          or 0 * sum by (lock_job) (lock_job_repeated_skips_total)), "lock_job_outcome", "skipped", "", "")
        annotations:
          summary: 'A tick of {{ $labels.lock_job }} did not run to its end ({{ $labels.lock_job_outcome }}).'
          action: >-
            The log and the lock dashboard name the tick. Check whether its work is done. Outcome skipped: an earlier run
            has caused three skips or more, so check whether it hangs.
