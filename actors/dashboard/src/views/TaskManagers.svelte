<script>
  import { cluster } from '../lib/cluster.svelte.js';
  import { bytes, duration, moment, percent } from '../lib/format.js';
  import { to } from '../lib/route.svelte.js';
  import Status from './Status.svelte';

  // The latest loss comes first, and all losses before the TaskManagers that report.
  const lost = $derived(cluster.lost.toSorted((a, b) => b.at - a.at));
</script>

{#snippet log(id)}
  <a href={to('log', { name: id }, 'jobs')} aria-label="Log of TaskManager {id}">Log</a>
{/snippet}

<section class="panel scroll">
  <h2>TaskManagers</h2>
  <table class="cards">
    <thead>
      <tr>
        <th>id</th><th>status</th><th>address</th><th class="number">free slots</th><th class="number">cores</th>
        <th class="number">memory</th><th>log</th>
      </tr>
    </thead>
    <tbody>
      {#each lost as machine (machine.id)}
        <tr>
          <td data-label="id" title={machine.id}>{machine.id.slice(0, 8)}</td>
          <td><Status status="LOST" kind="bad" /></td>
          <td data-label="address">{machine.host}</td>
          <td class="wide reason" colspan="3">
            Lost at {moment(machine.at)}, {duration(Math.max(0, cluster.now - machine.at))} ago: {machine.reason}
            {#if machine.folder}<span class="soft">Folder: {machine.folder}</span>{/if}
          </td>
          <td>{@render log(machine.id)}</td>
        </tr>
      {/each}
      {#each cluster.taskmanagers as machine (machine.id)}
        <tr>
          <td data-label="id" title={machine.id}>{machine.id.slice(0, 8)}</td>
          <td><Status status="reports" kind="good" /></td>
          <td data-label="address">{machine.host}{machine.region ? ` in ${machine.region}` : ''}</td>
          <td class="number" data-label="free slots">{machine.free} of {machine.slots}</td>
          <td class="number" data-label="cores">{machine.cores}</td>
          <td class="number" data-label="memory">{bytes(machine.memory_used)}, {percent(machine.memory_used / (machine.memory_total || 1))}</td>
          <td>{@render log(machine.id)}</td>
        </tr>
      {:else}
        <tr><td colspan="7" class="soft wide">No TaskManager reports, so no job can run.</td></tr>
      {/each}
    </tbody>
  </table>
</section>

<style>
  .reason {
    white-space: normal;
    overflow-wrap: anywhere;
    min-width: 14rem;
  }
  .reason span {
    display: block;
  }
</style>
