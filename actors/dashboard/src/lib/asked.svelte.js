// The answer to a question about the running job, which a view can ask again.

import { untrack } from 'svelte';
import { about, live } from './live.svelte.js';

/** Returns the description of the job that is shown. */
export function job() {
  return /** @type {{ id: string, show_records: boolean } | null} */ (live.job);
}

/** @template T */
export class Asked {
  answer = $state.raw(/** @type {T | null} */ (null));
  problem = $state('');
  isBusy = $state(false);
  #requests = 0;
  #question;

  /**
   * Asks at once, and whenever the question or the job's run changes.
   * @param {() => [string, object?]} question the path below the job, and the options
   * @param {() => number} [interval] the milliseconds after which it asks again; 0 for never
   */
  constructor(question, interval = () => 0) {
    this.#question = question;

    $effect(() => {
      void [question(), job()];
      untrack(() => this.ask());
    });
    $effect(() => {
      if (!interval()) return;
      const timer = setInterval(() => this.isBusy || document.hidden || this.ask(), interval());
      return () => clearInterval(timer);
    });
  }

  async ask() {
    const request = ++this.#requests;
    this.isBusy = true;

    const result = await about(...this.#question()).then(
      (answer) => ({ answer, problem: '' }),
      (error) => ({ problem: error.message }),
    );
    if (request === this.#requests) Object.assign(this, result, { isBusy: false });
  }
}
