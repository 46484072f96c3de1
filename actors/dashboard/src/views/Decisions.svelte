<script>
  // Decisions of the autoscaler, the latest first.
  import { moment } from '../lib/format.js';

  let { decisions } = $props();

  const MAX_DECISIONS = 100;
  const latest = $derived(decisions.toSorted((a, b) => b.at - a.at).slice(0, MAX_DECISIONS));
</script>

<section class="panel scroll">
  <h2>Decisions</h2>
  <table class="cards">
    <thead><tr><th>time</th><th>decision</th></tr></thead>
    <tbody>
      {#each latest as { at, text }, index (index)}
        <tr><td data-label="time">{moment(at)}</td><td class="wide note">{text}</td></tr>
      {:else}
        <tr><td colspan="2" class="soft wide">The autoscaler has decided nothing yet.</td></tr>
      {/each}
    </tbody>
  </table>
</section>

<style>
  td {
    vertical-align: top;
  }
  .note {
    width: 100%;
  }
</style>
