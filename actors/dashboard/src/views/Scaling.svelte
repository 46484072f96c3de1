<script>
  // The load of jobs, and the decisions about them and about TaskManagers.
  import { percent, short } from '../lib/format.js';
  import { to } from '../lib/route.svelte.js';
  import Decisions from './Decisions.svelte';

  let { status } = $props();

  const MAX_JOBS = 200;
  const jobs = $derived(status.jobs.toSorted((a, b) => a.name.localeCompare(b.name)));
</script>

<section class="panel scroll">
  <h2>Load</h2>
  {#if status.text}<p class="soft">{status.text}</p>{/if}
  <table class="cards">
    <thead>
      <tr>
        <th>job</th><th class="number">slots</th><th class="number">utilization</th><th class="number">arriving/s</th>
        <th class="number">processed/s</th><th class="number">backlog</th><th>status</th>
      </tr>
    </thead>
    <tbody>
      {#each jobs.slice(0, MAX_JOBS) as job (job.id)}
        <tr>
          <td class="wide note"><a href={to('scaling', {}, job.id)}>{job.name}</a></td>
          <td class="number" data-label="slots">{job.slots}</td>
          <td class="number" data-label="utilization">{job.utilization == null ? '-' : percent(job.utilization)}</td>
          <td class="number" data-label="arriving/s">{short(job.load?.arriving)}</td>
          <td class="number" data-label="processed/s">{short(job.load?.processed)}</td>
          <td class="number" data-label="backlog">{short(job.load?.backlog)}</td>
          <td class="wide note">{job.text}</td>
        </tr>
      {:else}
        <tr><td colspan="7" class="soft wide">No job runs.</td></tr>
      {/each}
    </tbody>
  </table>
  {#if jobs.length > MAX_JOBS}<p class="soft">{jobs.length - MAX_JOBS} more: <code>tidegate scaling</code> lists all.</p>{/if}
</section>

<Decisions decisions={[...status.decisions, ...jobs.flatMap((job) => job.decisions)]} />

<style>
  td {
    vertical-align: top;
  }
  .note {
    min-width: 7rem;
  }
</style>
