<script>
  // The SQL of the job as it was written, with the numbers of its lines.
  import { Asked } from '../lib/asked.svelte.js';

  /** @type {Asked<string[]>} */
  const scripts = new Asked(() => ['scripts']);
</script>

{#if scripts.problem}<p role="alert">{scripts.problem}</p>{/if}
{#each scripts.answer ?? [] as script, index (index)}
  {@const text = script.trimEnd()}
  <section class="panel">
    <pre class="soft number" aria-hidden="true">{text.split('\n').map((_, line) => line + 1).join('\n')}</pre>
    <pre class="scroll">{text}</pre>
  </section>
{/each}

<style>
  section {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 1rem;
  }
  pre {
    white-space: pre;
  }
  .number {
    user-select: none;
  }
</style>
