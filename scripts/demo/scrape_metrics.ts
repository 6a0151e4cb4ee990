// Scrapes and sums the Prometheus metrics of the live pods. The counters of a killed pod are lost.
import type { Pod } from './spawn_sample_app.js';

/** Matches one line of the Prometheus text format: `name{label="value",…} number`. */
const SAMPLE = /^(\w+)(?:\{(.*)\})? (\S+)$/;

export interface Scraped {
  enqueued: number;
  /** The number of finished runs per outcome. */
  ended: Record<string, number>;
  dead: number;
}

export async function scrape(pods: readonly Pod[]): Promise<Scraped> {
  const pages = await Promise.all(pods.map(async ({ metricsUrl }) => (await fetch(metricsUrl)).text()));
  const sums: Scraped = { enqueued: 0, ended: {}, dead: 0 };
  for (const line of pages.flatMap((page) => page.split('\n'))) {
    const [, name, labels = '', value] = SAMPLE.exec(line) ?? [];
    const number = Number(value);
    if (name === 'sidelane_jobs_enqueued_total') sums.enqueued += number;
    if (name === 'sidelane_jobs_dead_total') sums.dead += number;
    const outcome = /outcome="(\w+)"/.exec(labels)?.[1];
    if (name !== 'sidelane_runs_ended_total' || !outcome || number === 0) continue;
    sums.ended[outcome] = (sums.ended[outcome] ?? 0) + number;
  }
  return sums;
}
