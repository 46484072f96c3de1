// The rows of a query, while they arrive.

import { Refused, listen } from './api.js';

/** @typedef {{ script: string, variables: Record<string, string>, folder?: string | null, job?: string }} Request */
/** @typedef {{ kind: string, row: (string | null)[] }} Row */

export class Preview {
  /** `null` until the query is planned. */
  columns = $state.raw(/** @type {{ name: string, type: string }[] | null} */ (null));
  /** `true` if rows may be updated or deleted. */
  changes = $state(false);
  warnings = $state.raw(/** @type {string[]} */ ([]));
  rows = $state.raw(/** @type {Row[]} */ ([]));
  /** The reason for its end: `input`, `rows`, `size`, `time` or `stop`. It is empty until then. */
  end = $state('');
  #stopped = new AbortController();

  /**
   * Returns at the end, and fails with a mistake in the script.
   * @param {Request & { rows?: number }} request
   */
  async run(request) {
    try {
      await listen('sql/preview', request, (events) => this.#receive(events), this.#stopped.signal);
      if (!this.end) throw new Error('The preview has broken off, as at a change of leader. Start it again.');
    } catch (error) {
      if (!this.#stopped.signal.aborted) throw error;
    } finally {
      this.stop();
    }
  }

  /** The cluster ends the query when its request is closed. */
  stop() {
    this.end ||= 'stop';
    this.#stopped.abort();
  }

  /** @param {any[]} events */
  #receive(events) {
    const rows = events.filter((event) => event.row);
    if (rows.length) this.rows = [...this.rows, ...rows];

    for (const { columns, changes, warnings, end, error } of events) {
      if (columns) Object.assign(this, { columns, changes, warnings });
      if (end) this.end = end;
      if (error) throw new Refused(422, JSON.stringify(error));
    }
  }
}

/**
 * Plans a script without running it, and fails with its first mistake.
 * @param {Request} request
 * @param {AbortSignal} signal
 */
export function checkScript(request, signal) {
  const planned = new Preview();
  signal.addEventListener('abort', () => planned.stop());
  return planned.run({ ...request, rows: 0 });
}

/**
 * Returns the rows that remain after all updates and deletions. An update keeps the place of its row.
 * @param {Row[]} rows
 */
export function applied(rows) {
  /** @type {Row[]} */
  const kept = [];
  let place = -1;
  for (const change of rows) {
    const text = JSON.stringify(change.row);
    if (change.kind.startsWith('+')) kept.splice(change.kind === '+U' && place >= 0 ? place : kept.length, 0, change);
    place = change.kind.startsWith('-') ? kept.findIndex(({ row }) => JSON.stringify(row) === text) : -1;
    if (place >= 0) kept.splice(place, 1);
  }
  return kept;
}

/** @type {Promise<string[]> | undefined} */
let functions;

/** Returns the names of all functions, which the cluster is asked for once. */
export function functionNames() {
  const preview = new Preview();
  // The list begins with its heading, and a line below that.
  const names = () => preview.rows.slice(2).map(({ row }) => row[0]?.trim() ?? '').filter((name) => /^\w+$/.test(name));
  functions ??= preview.run({ script: 'SHOW FUNCTIONS', variables: {} }).then(names, () => ((functions = undefined), []));
  return functions;
}
