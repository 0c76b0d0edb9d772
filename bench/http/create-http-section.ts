import { formatEstimate, formatNumber, type Row, type Section } from '../page.js';
import { estimate, type RunSettings } from '../rounds.js';
import { CONNECTIONS } from './application.js';
import type { HttpSamples } from './measure-applications.js';
import type { HttpContender } from './setups.js';

interface HttpResults extends Pick<Section, 'text' | 'versions'> {
  readonly contenders: readonly HttpContender[];
  readonly samples: HttpSamples;
  readonly settings: RunSettings;
  /** Returns the cells that follow the name and the rate of a contender. */
  getCells(contender: HttpContender): Row;
}

/** Adds what all HTTP scenarios report: the number of processes, and the rate of each contender. */
export function createHttpSection({ text, versions, contenders, samples, settings, getCells }: HttpResults): Section {
  const getRate = (contender: HttpContender) => estimate(samples(contender, 'perSecond'));
  return {
    text:
      `${text}\n\nProcesses for each contender: ${settings.processes}, each after ` +
      `${formatNumber(settings.warmUpRequests)} requests that do not count.`,
    chart: {
      title: `Requests per second, ${CONNECTIONS} connections`,
      bars: Object.fromEntries(contenders.map((contender) => [contender, getRate(contender).value])),
    },
    rows: contenders.map((contender) => ({
      '': contender,
      'requests/s': formatEstimate(getRate(contender)),
      ...getCells(contender),
    })),
    versions,
  };
}
