<script>
  import uPlot from 'uplot';
  import { untrack } from 'svelte';
  import { clock } from '../lib/format.js';

  /**
   * `series` has a name, a color variable and values for each of `times`. `mark` is the chosen time. `binary` values
   * are numbers of bytes. `unit` is the smallest difference that `format` shows. `changes` have a time and a word each.
   */
  let { title, times, series, format, mark = null, binary = false, unit = 1, changes = [] } = $props();

  // Steps of an axis that are round in KiB, MiB and so on.
  const BINARY_STEPS = Array.from({ length: 44 }, (_, power) => 2 ** power);
  // With steps below the unit, or below a second, neighbours would have the same label.
  const DECIMAL_STEPS = Array.from({ length: 20 }, (_, power) => [1, 2, 5].map((digit) => Number(`${digit}e${power - 2}`))).flat();
  const SECONDS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 21600, 86400];

  let place;
  let width = $state(300);
  let chart;

  const data = $derived([times.map((at) => at / 1000), ...series.map((one) => one.values)]);
  const description = $derived([title, ...changes.map(({ at, change }) => `${change} at ${clock(at)}`)].join(', '));
  const shape = $derived(series.map((one) => one.name).join('|'));

  function color(name) {
    // A canvas knows no variables, and `light-dark` is resolved only in a property that is a color.
    const probe = document.createElement('span');
    probe.style.color = `var(--${name})`;
    place.append(probe);
    const found = getComputedStyle(probe).color;
    probe.remove();
    return found;
  }

  // The colors of the other theme need another chart.
  let theme = $state(0);
  $effect(() => {
    const dark = matchMedia('(prefers-color-scheme: dark)');
    const change = () => (theme += 1);
    dark.addEventListener('change', change);
    return () => dark.removeEventListener('change', change);
  });

  // Made anew only if there are other curves: that takes longer than to draw them.
  $effect(() => {
    void [shape, theme];
    untrack(create);
    return () => chart.destroy();
  });

  function drawLine(plot, at, stroke, dash = []) {
    const { ctx, bbox } = plot;
    const x = plot.valToPos(at / 1000, 'x', true);
    ctx.save();
    ctx.strokeStyle = color(stroke);
    ctx.lineWidth = devicePixelRatio;
    ctx.setLineDash(dash);
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    ctx.restore();
  }

  /** Marks each change, and names it above the chart unless the name of a later one is in the way. */
  function drawChanges(plot) {
    if (changes.length === 0) return;
    const { ctx, bbox } = plot;
    ctx.save();
    Object.assign(ctx, { fillStyle: color('soft'), textAlign: 'center', textBaseline: 'bottom' });

    let takenFrom = Infinity;
    for (const { at, change } of changes.toReversed()) {
      drawLine(plot, at, 'soft', [3, 3]);
      const x = plot.valToPos(at / 1000, 'x', true);
      const half = ctx.measureText(`${change} `).width / 2;
      if (x + half <= takenFrom) {
        ctx.fillText(change, x, bbox.top);
        takenFrom = x - half;
      }
    }
    ctx.restore();
  }

  function create() {
    const axis = { stroke: color('soft'), grid: { stroke: color('line'), width: 1 }, ticks: { show: false } };
    const steps = binary ? BINARY_STEPS : DECIMAL_STEPS.filter((step) => step >= unit);
    chart = new uPlot(
      {
        width,
        height: 130,
        legend: { show: false },
        cursor: { show: false },
        scales: { y: { range: (_, low, high) => [Math.min(0, low), Math.max(high * 1.08, 2 * unit)] } },
        axes: [
          { ...axis, size: 26, values: (_, at) => at.map((seconds) => clock(1000 * seconds)), space: 90, incrs: SECONDS },
          { ...axis, values: (_, values) => values.map(format), size: 72, space: 28, incrs: steps },
        ],
        series: [{}, ...series.map((one) => ({ label: one.name, stroke: color(one.color), width: 1.6, dash: one.dash, points: { show: false } }))],
        hooks: { draw: [drawChanges, (plot) => mark && drawLine(plot, mark, 'text')] },
      },
      [[], ...series.map(() => [])],
      place,
    );
  }

  $effect(() => {
    void [shape, theme];
    if (chart.width !== width) chart.setSize({ width, height: 130 });
  });

  $effect(() => {
    void [shape, theme, mark, changes];
    chart.setData(data);
  });
</script>

<figure>
  <figcaption>
    <strong>{title}</strong>
    {#each series as one (one.name)}
      <span><i style:border-top-style={one.dash ? 'dashed' : 'solid'} style:border-color="var(--{one.color})"></i>{one.name} {format(one.values.at(-1) ?? 0)}</span>
    {/each}
  </figcaption>
  <div bind:this={place} bind:clientWidth={width} role="img" aria-label={description}></div>
</figure>

<style>
  figure {
    margin: 0;
    min-width: 0;
  }
  figcaption {
    display: flex;
    flex-wrap: wrap;
    gap: 0.1rem 0.9rem;
  }
  /* The curves of all charts begin at the same height. */
  strong {
    flex-basis: 100%;
  }
  figcaption span {
    color: var(--soft);
    font-variant-numeric: tabular-nums;
  }
  i {
    display: inline-block;
    width: 1.1rem;
    border-top: 2px solid;
    vertical-align: middle;
    margin-right: 0.3rem;
  }
  div {
    min-height: 130px;
    overflow: hidden;
  }
</style>
