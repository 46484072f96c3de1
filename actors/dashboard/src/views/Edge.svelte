<script>
  import { short } from '../lib/format.js';
  import { live, shown } from '../lib/live.svelte.js';
  import { vertexName } from '../lib/names.js';
  import { select } from '../lib/route.svelte.js';
  import Records from './Records.svelte';

  let { id } = $props();
  const edge = $derived(live.job.edges[id]);
  const figures = $derived(shown().edges[id] ?? {});
</script>

<section class="panel">
  <div class="head">
    <h2>{vertexName(live.job, edge.from)} to {vertexName(live.job, edge.to)}</h2>
    <button onclick={() => select({ edge: null })}>Close</button>
  </div>
  <p>
    {edge.kind}: {short(figures.records)} records, {short(figures.rate)}/s. {short(figures.buffered)} wait, and credit for
    {short(figures.credits)} is left.
  </p>
  <Records edge={id} />
</section>
