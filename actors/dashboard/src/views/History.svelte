<script>
  // Each change of the job, the latest first: when, by whom, and with what result.
  import { moment } from '../lib/format.js';
  import { CLOCK_SKEW, replacesProgram } from '../lib/info.js';
  import { live, ofJob } from '../lib/live.svelte.js';
  import { Polled } from '../lib/polled.svelte.js';
  import { to } from '../lib/route.svelte.js';
  import Difference from '../parts/Difference.svelte';
  import Empty from '../parts/Empty.svelte';
  import Pages, { paged } from '../parts/Pages.svelte';
  import Status from '../parts/Status.svelte';

  const PAGE = 50;
  const INTERVAL = 10_000;
  const KINDS = { running: null, done: 'good', failed: 'bad' };

  const changes = $derived(live.info?.changes ?? []);
  const { page, pages, items } = $derived(paged(changes.toReversed(), PAGE));
  const upgrades = $derived(changes.filter(replacesProgram));
  /** @type {Polled<{ at: number, script: string }[]>} */
  const scripts = new Polled(() => (upgrades.length ? ofJob('series/scripts') : null), () => (live.file ? 0 : INTERVAL));

  /**
   * Returns the scripts before and after an upgrade: that of the run which began between it and the next one.
   * @param {import('../lib/types.js').Change} upgrade
   */
  function versionsOf(upgrade) {
    const until = upgrades.find(({ at }) => at > upgrade.at)?.at ?? Infinity;
    const all = scripts.answer ?? [];
    const index = all.findLastIndex(({ at }) => at > upgrade.at - CLOCK_SKEW && at < until - CLOCK_SKEW);
    return index > 0 ? { before: all[index - 1].script, after: all[index].script } : null;
  }
</script>

{#if changes.length}
  <section class="panel">
    <h2>Changes</h2>
    <table class="cards">
      <thead><tr><th>time</th><th>change</th><th>by</th><th>status</th><th>particulars and result</th></tr></thead>
      <tbody>
        {#each items as change, index (index)}
          {const { at, kind, by, detail, status, result } = $derived(change)}
          {const versions = $derived(replacesProgram(change) ? versionsOf(change) : null)}
          <tr>
            <td><a href={to('graph', { at })} title="Show the figures of that moment">{moment(at)}</a></td>
            <td class="kind">{kind}</td>
            <td data-label="by">{by || '–'}</td>
            <td>{#if kind !== 'restart'}<Status {status} kind={KINDS[status]} />{/if}</td>
            <td class="wide note">
              <div class="stack">
                {#if result}<p class={{ bad: status === 'failed' }}>{result}</p>{/if}
                {#if detail}<p class="soft">{detail}</p>{/if}
                {#if versions}<Difference {...versions} />{/if}
              </div>
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
    <Pages {page} {pages} />
  </section>
{:else}
  <Empty title="No history"><p>The JobManagers are of an older version, which keeps none.</p></Empty>
{/if}

<style>
  td {
    vertical-align: baseline;
  }
  .kind {
    font-weight: 600;
  }
  .kind::first-letter {
    text-transform: uppercase;
  }
  .note {
    width: 100%;
    white-space: pre-line;
  }
  .stack {
    gap: var(--s1);
  }
  .cards {
    --columns: 2;
  }
</style>
