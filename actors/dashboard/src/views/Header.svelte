<script>
  // The name and the main figures of the job, and what can be done with it.
  import { connection } from '../lib/connection.svelte.js';
  import { duration, pressureLevel, short } from '../lib/format.js';
  import { live, save, shown } from '../lib/live.svelte.js';
  import { route } from '../lib/route.svelte.js';
  import Controls from './Controls.svelte';
  import Resume from './Resume.svelte';
  import Status from './Status.svelte';

  let { isSaved, load, fail } = $props();

  const now = $derived(shown());
  const summary = $derived(live.info?.summary);
  // The last figures of a lost master still say that the job runs.
  const status = $derived((connection.status === 'open' && now?.status) || summary?.status || now?.status || live.job?.status);
  const sources = $derived.by(() => {
    const vertices = live.job?.plan.vertices ?? [];
    return vertices.filter((vertex) => vertex.inputs.length === 0).map((vertex) => vertex.id);
  });
  const read = $derived(sources.reduce((sum, id) => sum + (now?.vertices[id]?.in_rate ?? 0), 0));
  const pressure = $derived(Math.max(0, ...[...(now?.vertices ?? []), ...(now?.stages ?? [])].map((one) => one.pressure)));
  const sum = (field) => (now?.vertices ?? []).reduce((total, vertex) => total + (vertex[field] ?? 0), 0);
  const isJob = $derived(route.job !== 'jobs' && (live.job || live.info));
</script>

<header>
  <a class="mark" href={isSaved ? '#/' : '#/jobs'} aria-label="All jobs">
    <svg viewBox="0 0 16 16" aria-hidden="true">
      <path d="M3 3v10M8 3v10M13 3v10M1.5 9c2.2-2.4 4 1.4 6.5 0s4-2 6.5 0" />
    </svg>
    <span>Tidegate</span>
  </a>
  {#if isJob}
    <h1>{live.job?.name ?? summary.name}</h1>
    <Status {status} />
    {#if now}
      <dl>
        <div><dt>reads</dt><dd>{short(read)}/s</dd></div>
        {#if sum('pending')}<div><dt>backlog</dt><dd>{short(sum('pending'))}</dd></div>{/if}
        {#if sum('dead_letters')}<div><dt>rejected</dt><dd>{short(sum('dead_letters'))}</dd></div>{/if}
        <div><dt>processor</dt><dd>{(now.cpu ?? 0).toFixed(1)} of {live.job.cores}</dd></div>
        <div><dt>pressure</dt><dd>{pressureLevel(pressure)}</dd></div>
        <div><dt>runs</dt><dd>{duration(Math.max(now.uptime_ms, now.at - (summary?.started ?? now.at)))}</dd></div>
        {#if (now.attempt ?? 1) > 1}<div><dt>attempt</dt><dd>{now.attempt}</dd></div>{/if}
      </dl>
    {/if}
  {/if}
  <span class="file">
    {#if isJob && !live.file}
      {#if summary && summary.ended == null}
        <Controls />
      {:else if summary && live.info.savepoints}
        <Resume />
      {/if}
      {#if now}
        <button
          title="Saves this page with the figures of the last ten minutes as one file, which opens in any browser"
          onclick={() => save().catch((error) => fail(error.message))}>Save</button
        >
      {/if}
    {/if}
    {#if !isSaved}<label title="Opens a saved page">Open<input type="file" accept=".html" onchange={load} /></label>{/if}
  </span>
</header>

<style>
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0.4rem 1rem;
    padding: 0.7rem 1.2rem;
    background: var(--panel);
    border-bottom: 1px solid var(--line);
  }
  .mark {
    display: flex;
    align-items: center;
    gap: 0.45rem;
    font-weight: 650;
    text-decoration: none;
    color: var(--tide);
  }
  .mark svg {
    width: 1.4rem;
    fill: none;
    stroke: currentColor;
    stroke-width: 1.5;
    stroke-linecap: round;
  }
  h1 {
    font-size: 1.1rem;
    overflow-wrap: anywhere;
  }
  dl {
    display: flex;
    flex-wrap: wrap;
    gap: 0 1.1rem;
    margin: 0;
  }
  dl div {
    display: flex;
    gap: 0.35rem;
  }
  dt {
    color: var(--soft);
  }
  dd {
    margin: 0;
    font-variant-numeric: tabular-nums;
  }
  .file {
    margin-left: auto;
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0.4rem;
  }
  .file label {
    position: relative;
    cursor: pointer;
    border: 1px solid var(--line);
    border-radius: 6px;
    padding: 0.3rem 0.7rem;
  }
  .file label:focus-within {
    outline: 2px solid var(--tide);
  }
  .file input {
    position: absolute;
    inset: 0;
    opacity: 0;
    width: 100%;
    cursor: pointer;
  }
  @media (max-width: 500px) {
    header {
      padding: 0.6rem 0.8rem;
    }
  }
</style>
