// What the cluster stores about a job: its entry in the list, its restarts, and with what it was submitted.

import { get } from './api.js';
import { pause } from './connection.svelte.js';

const POLL_INTERVAL = 3000;

/** Calls `receive` with the latest information until the job ends or `signal` aborts; with `null` if no cluster runs it. */
export async function followInfo(id, signal, receive) {
  while (!signal.aborted) {
    try {
      const info = await readInfo(id);
      if (signal.aborted) return;
      receive(info);
      if (!info || info.summary.ended != null) return;
    } catch (error) {
      // The connection for figures reports all failures.
      if (error.status === 401) return;
    }
    await pause(POLL_INTERVAL);
  }
}

/** Adds the job's timeline, and its entries in the status of the regions and in that of the autoscaler. */
async function withStatuses(info) {
  const { id, region, ended } = info.summary;
  const entryIn = async (path) => (ended == null ? (await get(path).catch(() => null))?.jobs.find((job) => job.id === id) : undefined);
  // An older JobManager has no timeline.
  const timeline = await get(`jobs/${id}/timeline`).catch(() => []);
  return { ...info, timeline, region: region ? await entryIn('regions') : undefined, scaling: await entryIn('scaling') };
}

async function readInfo(id) {
  try {
    return await withStatuses(await get(`jobs/${id}/info`));
  } catch (error) {
    if (error.status !== 404) throw error;
  }
  // An older JobManager has the entry of the list alone. The job of a single process has no slots.
  const isIt = (job) => (id === 'current' ? job.ended == null : job.id.startsWith(id));
  const summary = (await get('jobs')).find((job) => job.slots != null && isIt(job));
  return summary ? { summary } : null;
}
