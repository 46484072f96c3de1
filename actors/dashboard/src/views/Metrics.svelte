<script>
  // Charts of any metrics, from the moment at which they are chosen. The address has their names.
  import { Asked } from '../lib/asked.svelte.js';
  import { route, select } from '../lib/route.svelte.js';
  import MetricChart from './MetricChart.svelte';

  const INTERVAL = 1000;
  const chosen = $derived([...new Set((route.query.metrics ?? '').split(',').filter(Boolean))]);
  /** @type {Asked<Record<string, import('./MetricChart.svelte').Metric>>} */
  const metrics = new Asked(() => ['metrics', { get: chosen.join() }], () => INTERVAL);

  let filter = $state('');
  // Users name their metrics with dots or dashes, and Prometheus has underscores for those.
  const words = $derived(filter.toLowerCase().split(/[\s._-]+/));
  const listed = $derived(
    Object.entries(metrics.answer ?? {}).filter(([name, { help }]) => words.every((word) => `${name} ${help}`.toLowerCase().includes(word))),
  );

  /** @param {string} name */
  function toggle(name) {
    const names = chosen.includes(name) ? chosen.filter((other) => other !== name) : [...chosen, name];
    select({ metrics: names.join() });
  }
</script>

{#each chosen as name (name)}
  {#if metrics.answer}<MetricChart {name} metric={metrics.answer[name]} close={() => toggle(name)} />{/if}
{/each}

<section class="panel">
  <div class="tools">
    <input type="search" aria-label="Filter the metrics" placeholder="Filter, such as late records" bind:value={filter} />
    <span class="soft">Choose a metric to chart it. Your own are among them.</span>
  </div>
  {#if metrics.problem}<p role="alert">{metrics.problem}</p>{/if}
  <ul class="rows scroll">
    {#each listed as [name, { help }] (name)}
      <li>
        <label><input type="checkbox" checked={chosen.includes(name)} onchange={() => toggle(name)} /> <code>{name}</code></label>
        <span class="soft">{help}</span>
      </li>
    {:else}
      {#if metrics.answer}<li class="soft">No metric has these words.</li>{/if}
    {/each}
  </ul>
</section>

<style>
  ul {
    max-height: 55vh;
  }
  li {
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 26rem), 1fr));
    padding: 0.25rem 0;
  }
</style>
