// The figures of the job that is shown: those of each second, and those of the last ten minutes.

import { get, getText, listen } from './api.js';
import { connection, keepConnected, renew } from './connection.svelte.js';
import { followInfo } from './info.js';
import { hasEnded } from './jobs.js';
import { vertexNames } from './names.js';
import { route } from './route.svelte.js';
import { ownData, readSaved, savedPage } from './saved.js';
import { choose } from './subtasks.js';

const KEPT = 600;
const MAX_EVENTS = 1000;

// The figures are replaced and never changed, so only the fields themselves are reactive.
class Live {
  /** What the cluster stores about the job, also without figures; `null` if a single process runs it. */
  info = $state.raw(null);
  job = $state.raw(null);
  history = $state.raw([]);
  events = $state.raw([]);
  /** Data of a saved file, instead of a server. */
  file = $state.raw(null);
}

export const live = new Live();

/** Returns the figures at the chosen time; the latest if none is chosen. */
export function shown() {
  const { history } = live;
  const at = Number(route.query.at);
  if (!at || history.length === 0) return history.at(-1) ?? null;
  let found = history[0];
  for (const figures of history) if (figures.at <= at) found = figures;
  return found;
}

/** Returns `true` if the latest figures are shown. */
export function isNow() {
  return !route.query.at;
}

/** Asks for something about the job: from the server, or from the saved file. */
export async function about(what, query = {}) {
  if (!live.file) {
    const given = Object.entries(query).filter(([, value]) => value != null && value !== '');
    return get(`jobs/${live.job.id}/${what}?${new URLSearchParams(given)}`);
  }
  if (what === 'subtasks') return choose(live.file.subtasks, vertexNames(live.job), query);
  if (live.file[what] === undefined) throw new Error('the saved file does not contain this');
  return live.file[what];
}

/** Appends `newer` to `known`, without what both contain. The next master of a job numbers its events from 1 again. */
function append(known, newer, most) {
  const [first] = newer;
  const isOlder = (one) => !first || one.at < first.at || (one.at === first.at && one.number < first.number);
  return [...known.filter(isOlder), ...newer].slice(-most);
}

async function loadEvents(after) {
  const { job } = live;
  const events = await get(`jobs/${job.id}/events?after=${after}`);
  if (live.job === job) live.events = append(live.events, events, MAX_EVENTS);
}

function receive(figures) {
  const last = live.history.at(-1);
  if (last && last.at >= figures.at) return;
  live.history = [...live.history.slice(1 - KEPT), figures];
  const known = live.events.at(-1)?.number ?? 0;
  if (figures.event > known) loadEvents(known).catch(() => {});
}

/** Follows a job, and connects again when the connection is lost. */
export function follow(id) {
  const signal = renew();
  Object.assign(live, { job: null, info: null, history: [], events: [], file: null });
  followInfo(id, signal, (info) => (live.info = info));
  return keepConnected(signal, (report) => followFigures(id, signal, report));
}

/** Reads figures until the connection ends. Returns `true` after the end of the job. */
async function followFigures(id, signal, report) {
  const failure = await readFigures(id, signal, report).catch((error) => error);
  if (signal.aborted) return true;
  const isAbsent = failure?.status === 404;
  const isOver = hasEnded(live.history.at(-1)?.status) || live.info?.summary.ended != null;
  if (isOver && (live.job || isAbsent)) {
    connection.status = 'ended';
    return true;
  }
  if (failure && !isAbsent) throw failure;
  if (isAbsent) Object.assign(connection, { status: 'absent', problem: failure.message });
  return false;
}

async function readFigures(id, signal, report) {
  const job = await get(`jobs/${id}`);
  const history = await get(`jobs/${job.id}/history`);
  if (signal.aborted) return;
  if (live.job?.id !== job.id) Object.assign(live, { history: [], events: [] });
  // After an upgrade, the numbers of vertices in earlier figures mean other ones.
  if (live.job && vertexNames(live.job).join() !== vertexNames(job).join()) live.history = [];
  Object.assign(live, { job, history: append(live.history, history, KEPT) });
  await loadEvents(0);
  report();
  const next = (figures) => {
    report();
    receive(figures);
  };
  await listen(`jobs/${job.id}/live`, next, signal);
}

/** Returns the logs of all processes of the job: from the cluster, or from the saved file. */
export async function jobLogs() {
  return live.file ? (live.file.logs ?? '') : getText(`jobs/${live.info.summary.id}/logs`);
}

/** Saves all that is known about the job in one file. */
export async function save() {
  const logs = live.info && jobLogs().catch((error) => error.message);
  const [{ subtasks }, checkpoints, text] = await Promise.all([about('subtasks'), about('checkpoints'), logs]);
  const { job, info, history, events } = live;
  const page = await savedPage(job.name, { job, info, history, events, subtasks, checkpoints, logs: text });
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([page], { type: 'text/html' }));
  link.download = `${job.name.replace(/[^\w-]+/g, '-')}.html`;
  link.click();
  URL.revokeObjectURL(link.href);
}

function show(file) {
  renew('file');
  const { job, info = null, history, events } = file;
  Object.assign(live, { job, info, history, events, file });
}

/** Shows a saved file. */
export async function open(blob) {
  show(await readSaved(blob));
}

/** Shows the job that this page holds. Returns `false` if it comes from a server. */
export function openOwn() {
  const data = ownData();
  if (data) show(data);
  return data != null;
}
