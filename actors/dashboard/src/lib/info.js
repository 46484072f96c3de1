// What the cluster stores about a job: its entry in the list, its history, and with what it was submitted.

import { get, refusal } from './api.js';

/** @typedef {import('./types.js').Info} Info */

/**
 * Returns the information about a job; `null` if no cluster has it.
 * @param {string} id
 * @param {AbortSignal} [signal]
 * @returns {Promise<Info | null>}
 */
export async function readInfo(id, signal) {
  try {
    return await withStatuses(await get(`jobs/${id}/info`, signal), signal);
  } catch (error) {
    if (refusal(error).status !== 404) throw error;
  }

  // An older JobManager has the entry of the list alone. The job of a single process has no slots.
  /** @type {import('./types.js').Summary[]} */
  const jobs = await get('jobs', signal);
  const summary = jobs.find((job) => job.slots != null && (id === 'current' ? job.ended == null : job.id.startsWith(id)));
  return summary ? { summary, changes: [] } : null;
}

/**
 * Adds the job's history, and its entries in the status of the regions and in that of the autoscaler.
 * @param {Info} info
 * @param {AbortSignal} [signal]
 */
async function withStatuses(info, signal) {
  const { id, region, ended } = info.summary;
  /** @param {string} path */
  const entryIn = async (path) => {
    /** @type {{ jobs: { id: string }[] } | null} */
    const status = ended == null ? await get(path, signal).catch(() => null) : null;
    return status?.jobs.find((job) => job.id === id);
  };

  // An older JobManager has no history.
  const history = get(`jobs/${id}/changes`, signal).catch((error) => (refusal(error).status === 404 ? [] : Promise.reject(error)));
  const [changes, inRegion, scaling] = await Promise.all([history, region ? entryIn('regions') : undefined, entryIn('scaling')]);
  return { ...info, changes, region: inRegion, scaling };
}

/**
 * Returns the script among the arguments of a job that `tidegate-sql` runs. All that may be a secret is cut out of it.
 * @param {Info | null} info
 */
export function scriptOf(info) {
  if (info?.runs_sql === false) return undefined;
  return info?.arguments?.find((argument) => /\b(insert\s+(into|overwrite)|create\s+table)\b/i.test(argument));
}

/** The time by which the clocks of two machines may differ. */
export const CLOCK_SKEW = 2000;

/**
 * Returns `true` for a change after which a job runs another program or script.
 * @param {import('./types.js').Change} change
 */
export function replacesProgram({ kind, status }) {
  return (kind === 'upgrade' || kind === 'rollback') && status === 'done';
}
