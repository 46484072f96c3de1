// The status of regions in sentences. The leader words the parts, so that `tidegate region status` says the same.

import { moment } from './format.js';

/** Returns a text of the server as a sentence. The name of a region keeps its case. */
function sentence(text, regions) {
  const isName = regions.some(({ name }) => text.startsWith(name));
  return `${isName ? text[0] : text[0].toUpperCase()}${text.slice(1)}.`;
}

/** Returns `true` if the loss of its region would stop a job, or has stopped it, or if its copies fail. */
export function isAtRisk(job) {
  return Boolean(job.waits || job.obstacle || job.copy_error);
}

/** Returns the title of the cluster's regions, the sentences that explain it, and whether it is a problem. */
export function regionsFinding(status) {
  const { regions, jobs, warnings } = status;
  const silent = regions.filter((region) => !region.is_healthy);
  const unreachable = regions.filter((region) => region.is_healthy && region.is_endpoint_up === false);
  const failing = jobs.filter((job) => job.copy_error).length;
  const instead = status.is_failover_active ? `, instead of ${status.primary_region}` : '';
  const details = [
    `The active region is ${status.active_region}${instead}.`,
    ...silent.map(({ name, text }) => `${name} ${text.startsWith('has ') ? '' : 'is '}${text}.`),
    ...unreachable.map(({ name }) => `The endpoint of ${name} does not answer.`),
    ...(failing ? [`The copies of ${failing === 1 ? '1 job' : `${failing} jobs`} fail.`] : []),
    ...warnings.map((warning) => sentence(warning, regions)),
  ];
  return { title: sentence(status.summary, regions), details, isProblem: details.length > 1 || jobs.some(isAtRisk) };
}

/** Returns the same for a job; `null` while it waits, which its own finding explains. */
export function jobFinding(job) {
  if (!job || job.waits) return null;
  const copy = job.copy_checkpoint != null && job.standby && `${job.standby} has a copy of checkpoint ${job.copy_checkpoint}.`;
  const moved = job.last_move && `The job moved from ${job.last_move.from} at ${moment(job.last_move.at)}.`;
  return { title: `In ${job.region}: ${job.text}.`, details: [copy, moved].filter(Boolean), isProblem: isAtRisk(job) };
}
