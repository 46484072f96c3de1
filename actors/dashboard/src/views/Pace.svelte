<script>
  import { bytes, duration, short } from '../lib/format.js';
  import { live, shown } from '../lib/live.svelte.js';
  import { route } from '../lib/route.svelte.js';
  import Chart from './Chart.svelte';

  const END = 8.64e15;
  const now = $derived(shown());
  const times = $derived(live.history.map((figures) => figures.at));
  const sources = $derived(live.job.plan.vertices.filter((one) => one.inputs.length === 0).map((one) => one.id));
  const fed = $derived(new Set(live.job.edges.map((one) => one.from)));
  const sinks = $derived(live.job.plan.vertices.filter((one) => !fed.has(one.id)).map((one) => one.id));

  /** Lets a function look at the figures of each second once, and not at those of ten minutes each second. */
  function once(compute) {
    const known = new WeakMap();
    return (figures) => {
      if (!known.has(figures)) known.set(figures, compute(figures));
      return known.get(figures);
    };
  }
  const sum = (ids, field) => (figures) => ids.reduce((all, id) => all + (figures.vertices[id]?.[field] ?? 0), 0);
  const read = $derived(once(sum(sources, 'in_rate')));
  const written = $derived(once(sum(sinks, 'out_rate')));
  const backlog = $derived(once(sum(sources, 'pending')));
  const hasBacklog = $derived(sources.some((id) => now.vertices[id]?.pending != null));
  const mark = $derived(route.query.at ? now.at : null);

  const lagOf = once((figures) => {
    let least = Infinity;
    for (const { watermark } of figures.vertices) {
      if (watermark != null && Math.abs(watermark) < END && watermark < least) least = watermark;
    }
    return least === Infinity ? null : Math.max(0, figures.at - least);
  });
  const lag = $derived(live.history.map(lagOf));
  // Replayed data of years ago has no lag that means anything.
  const hasLag = $derived((lag.at(-1) ?? Infinity) < 86400000);
</script>

{#if live.history.length > 1}
  <section class="panel charts">
    <Chart
      title="Records per second"
      {times}
      {mark}
      format={short}
      series={[
        { name: 'read', color: 'busy', values: live.history.map(read) },
        { name: 'written', color: 'tide', dash: [5, 3], values: live.history.map(written) },
      ]}
    />
    <Chart
      title="Processor"
      {times}
      {mark}
      format={(value) => value.toFixed(1)}
      series={[{ name: 'busy cores', color: 'busy', values: live.history.map((f) => f.cpu) }]}
    />
    {#if hasBacklog}
      <Chart title="Backlog of the sources" {times} {mark} format={short} series={[{ name: 'records', color: 'blocked', values: live.history.map(backlog) }]} />
    {/if}
    {#if hasLag}
      <Chart title="Event time behind the clock" {times} {mark} format={duration} series={[{ name: 'lag', color: 'blocked', values: lag }]} />
    {/if}
    <Chart
      title="Memory"
      {times}
      {mark}
      format={bytes}
      binary
      series={[{ name: 'resident', color: 'tide', values: live.history.map((f) => f.memory) }]}
    />
  </section>
{/if}

<style>
  .charts {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 17rem), 1fr));
    gap: 1rem;
  }
</style>
