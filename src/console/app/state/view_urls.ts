/** Builds the URLs of the console's views. */

/** URL parameters of the job list. `together: 'no'` lists dead jobs individually instead of grouping them by error. */
export interface JobsFilter {
  status?: string;
  target?: string;
  code?: string;
  key?: string;
  class?: string;
  error?: string;
  together?: string;
}

export function linkTo(path: string, params: object = {}): string {
  const given = Object.entries(params).filter(([, value]) => typeof value === 'string' && value !== '');
  const query = new URLSearchParams(given as [string, string][]).toString();
  return `#/${path}${query ? `?${query}` : ''}`;
}

export const jobsLink = (filter: JobsFilter = {}): string => linkTo('jobs', filter);
export const jobLink = (id: string): string => linkTo(`jobs/${encodeURIComponent(id)}`);
export const targetLink = (name: string): string => linkTo(`targets/${encodeURIComponent(name)}`);
export const scheduleLink = (code: string): string => linkTo(`schedules/${encodeURIComponent(code)}`);
