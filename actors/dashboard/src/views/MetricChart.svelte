<script module>
  /** @typedef {{ sum: number, min: number, max: number }} Spread */
  /** @typedef {{ help: string, is_total: boolean, series: Record<string, Spread> }} Metric */
</script>

<script>
  // Collects the values of one metric, and draws a curve for each set of labels.
  import { untrack } from 'svelte';
  import { short } from '../lib/format.js';
  import Chart from './Chart.svelte';

  /** @type {{ name: string, metric?: Metric, close: () => void }} */
  let { name, metric, close } = $props();

  const MAX_POINTS = 600;
  const COLORS = ['busy', 'blocked', 'good', 'text'];
  const MAX_CURVES = 2 * COLORS.length;
  // Workers report once a second, so a rate between two neighbours would jump.
  const RATE_POINTS = 5;
  const MIN_RATE_MS = 2500;

  let points = $state.raw(/** @type {{ at: number, series: Metric['series'] }[]} */ ([]));
  let choice = $state(/** @type {'rate' | keyof Spread} */ (untrack(() => (metric?.is_total ? 'rate' : 'max'))));

  $effect(() => {
    const point = { at: Date.now(), series: metric?.series ?? {} };
    points = [...untrack(() => points).slice(1 - MAX_POINTS), point];
  });

  /**
   * @param {string} labels
   * @param {number} index
   */
  function valueAt(labels, index) {
    const now = points[index];
    if (choice !== 'rate') return now.series[labels]?.[choice] ?? null;

    const before = points.slice(Math.max(0, index - RATE_POINTS), index).find((point) => point.series[labels]) ?? now;
    const rate = (1000 * (now.series[labels]?.sum - before.series[labels]?.sum)) / (now.at - before.at);
    // A restart sets totals back.
    return Number.isFinite(rate) && rate >= 0 && now.at - before.at > MIN_RATE_MS ? rate : null;
  }

  const all = $derived(Object.entries(metric?.series ?? {}).toSorted(([, one], [, other]) => other.max - one.max));
  const drawn = $derived(all.slice(0, MAX_CURVES).map(([labels]) => labels).toSorted());
  const series = $derived(
    drawn.map((labels, number) => ({
      name: `${labels || 'job'}:`,
      color: COLORS[number % COLORS.length],
      dash: number < COLORS.length ? undefined : [5, 3],
      values: points.map((_, index) => valueAt(labels, index)),
    })),
  );

  /** @param {number} value */
  const format = (value) => (Math.abs(value) < 100 ? String(Number(value.toPrecision(3))) : short(value));
</script>

<section class="panel">
  <div class="tools">
    <select aria-label="Values of {name}" bind:value={choice}>
      {#if metric?.is_total}<option value="rate">Per second</option>{/if}
      <option value="sum">Sum of the subtasks</option>
      <option value="max">Highest subtask</option>
      <option value="min">Lowest subtask</option>
    </select>
    <span class="soft">
      {metric?.help ?? `The job has no metric ${name} now.`}
      {#if all.length > MAX_CURVES}These are the highest {MAX_CURVES} of {all.length} curves.{/if}
    </span>
    <button onclick={close}>Close</button>
  </div>
  {#if series.length}<Chart title={name} times={points.map((point) => point.at)} {series} {format} unit={0.01} />{/if}
</section>

<style>
  section {
    overflow-wrap: anywhere;
  }
  button {
    margin-left: auto;
  }
</style>
