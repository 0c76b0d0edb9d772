import { type CartResult, filterEvents, type Entry, type Fault, type ReservationOutcome } from './history.js';

/** Counts what happened in many runs, so that a test notices if something never did. */
export class RunStatistics {
  seeds = 0;
  virtualMs = 0;
  granted = 0;
  waitedFor = 0;
  refused = 0;
  lost = 0;
  writes = 0;
  writesRefused = 0;
  readonly faults = new Map<Fault, number>();
  readonly reservationOutcomes = new Map<ReservationOutcome, number>();
  readonly cartResults = new Map<CartResult, number>();

  add(history: readonly Entry[]): void {
    this.seeds += 1;
    this.virtualMs += history.at(-1)?.at ?? 0;
    for (const entry of filterEvents(history, 'acquired', 'refused', 'lossSignaled', 'written', 'fault')) {
      if (entry.event === 'acquired') this.granted += 1;
      if (entry.event === 'acquired' && entry.waitedMs > 0) this.waitedFor += 1;
      if (entry.event === 'refused') this.refused += 1;
      if (entry.event === 'lossSignaled') this.lost += 1;
      if (entry.event === 'written') this.writes += 1;
      if (entry.event === 'written' && !entry.accepted) this.writesRefused += 1;
      if (entry.event === 'fault') this.faults.set(entry.fault, (this.faults.get(entry.fault) ?? 0) + 1);
    }
    for (const { outcome } of filterEvents(history, 'reservationAnswered')) {
      this.reservationOutcomes.set(outcome, (this.reservationOutcomes.get(outcome) ?? 0) + 1);
    }
    for (const { result } of filterEvents(history, 'cartHandled')) {
      this.cartResults.set(result, (this.cartResults.get(result) ?? 0) + 1);
    }
  }

  get totalFaults(): number {
    return [...this.faults.values()].reduce((sum, count) => sum + count, 0);
  }

  summary(): string {
    const hours = (this.virtualMs / 3_600_000).toFixed(1);
    const faults = [...this.faults].toSorted(([, a], [, b]) => b - a).map(([fault, count]) => `${fault} ${count}`);
    const outcomes = [...this.reservationOutcomes].map(([outcome, count]) => `${outcome} ${count}`);
    const carts = [...this.cartResults].map(([result, count]) => `${result} ${count}`);
    return [
      `${this.seeds} seeds, ${hours} virtual hours, ${this.granted} locks (${this.waitedFor} waited for, ${this.lost} lost),`,
      `${this.refused} rejected callers, ${this.writes} writes (${this.writesRefused} refused by their token),`,
      ...(outcomes.length > 0 ? [`calls on reservations: ${outcomes.join(', ')},`] : []),
      ...(carts.length > 0 ? [`carts: ${carts.join(', ')},`] : []),
      `${this.totalFaults} faults: ${faults.join(', ')}`,
    ].join('\n');
  }
}
