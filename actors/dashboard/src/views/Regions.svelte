<script>
  // The regions of a cluster, and what the loss of one would mean for each job.
  import { moment } from '../lib/format.js';
  import { isAtRisk } from '../lib/regions.js';
  import { to } from '../lib/route.svelte.js';
  import Status from './Status.svelte';

  let { status } = $props();

  const MAX_JOBS = 200;
  const jobs = $derived(status.jobs.toSorted((a, b) => isAtRisk(b) - isAtRisk(a)));

  function standing(region) {
    if (region.is_lost) return 'LOST';
    if (!region.is_healthy) return 'silent';
    return region.role === 'other' ? 'answers' : region.role;
  }
</script>

<section class="panel scroll">
  <h2>Regions</h2>
  <table class="cards">
    <thead>
      <tr>
        <th>name</th><th>status</th><th>note</th><th class="number">JobManagers</th><th class="number">TaskManagers</th>
        <th class="number">free slots</th><th>endpoint</th>
      </tr>
    </thead>
    <tbody>
      {#each status.regions as region (region.name)}
        <tr>
          <td data-label="name">{region.name}</td>
          <td><Status status={standing(region)} kind={region.is_healthy ? 'good' : 'bad'} /></td>
          <td class="wide note">{region.text}{region.missing_slots ? `; lacks ${region.missing_slots} of the slots to take over` : ''}</td>
          <td class="number" data-label="JobManagers">{region.live_jobmanagers} of {region.jobmanagers}</td>
          <td class="number" data-label="TaskManagers">{region.taskmanagers}</td>
          <td class="number" data-label="free slots">{region.free_slots} of {region.slots}</td>
          <td class="wide">{region.endpoint ?? ''}{#if region.is_endpoint_up === false}<strong>&nbsp;! does not answer</strong>{/if}</td>
        </tr>
      {/each}
    </tbody>
  </table>
</section>

<section class="panel scroll">
  <h2>Copies of jobs</h2>
  <table class="cards">
    <thead>
      <tr><th>job</th><th>region</th><th>standby</th><th class="number">checkpoint</th><th class="number">copy</th><th>note</th></tr>
    </thead>
    <tbody>
      {#each jobs.slice(0, MAX_JOBS) as job (job.id)}
        <tr>
          <td class="wide note"><a href={to('', {}, job.id)}>{job.name}</a></td>
          <td data-label="region">{job.region}</td>
          <td data-label="standby">{job.standby ?? 'none'}</td>
          <td class="number" data-label="checkpoint">{job.checkpoint ?? 'none'}</td>
          <td class="number" data-label="copy">{job.copy_checkpoint ?? 'none'}</td>
          <td class="wide note">
            {#if isAtRisk(job)}<strong>! {job.text}</strong>{:else}{job.text}{/if}
            {#if job.last_move}<span class="soft">{moment(job.last_move.at)}: {job.last_move.text}</span>{/if}
          </td>
        </tr>
      {:else}
        <tr><td colspan="6" class="soft wide">No job runs.</td></tr>
      {/each}
    </tbody>
  </table>
  {#if jobs.length > MAX_JOBS}<p class="soft">{jobs.length - MAX_JOBS} more: <code>tidegate region status</code> lists all.</p>{/if}
</section>

<style>
  td {
    vertical-align: top;
  }
  .note {
    white-space: normal;
    overflow-wrap: anywhere;
    min-width: 9rem;
  }
  .note span {
    display: block;
  }
</style>
