<script>
  // Fetches sampled records. They stand still until the reader wants new ones, so that they can be read and copied.
  import { Asked } from '../lib/asked.svelte.js';

  /** @type {{ path: string, show: import('svelte').Snippet<[any]> }} */
  let { path, show } = $props();

  const INTERVAL = 2000;
  let isLive = $state(false);
  const sample = new Asked(() => [path], () => (isLive ? INTERVAL : 0));
</script>

<div class="tools">
  <button onclick={() => sample.ask()}>Look again</button>
  <label><input type="checkbox" bind:checked={isLive} /> Keep looking</label>
</div>
{#if sample.problem}<p role="alert">{sample.problem}</p>{/if}
{#if sample.answer}{@render show(sample.answer)}{/if}
