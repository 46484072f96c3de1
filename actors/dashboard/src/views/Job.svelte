<script>
  // A job: what is wrong with it first, then its views. Without figures, its logs and settings remain.
  import { connection } from '../lib/connection.svelte.js';
  import { clock } from '../lib/format.js';
  import { findings } from '../lib/jobs.js';
  import { isNow, live, shown } from '../lib/live.svelte.js';
  import { jobFinding } from '../lib/regions.js';
  import { route } from '../lib/route.svelte.js';
  import Actors from './Actors.svelte';
  import Checkpoints from './Checkpoints.svelte';
  import Events from './Events.svelte';
  import Finding from './Finding.svelte';
  import Graph from './Graph.svelte';
  import JobLogs from './JobLogs.svelte';
  import JobScaling from './JobScaling.svelte';
  import Letters from './Letters.svelte';
  import Metrics from './Metrics.svelte';
  import Restarts from './Restarts.svelte';
  import Script from './Script.svelte';
  import Settings from './Settings.svelte';
  import State from './State.svelte';
  import Tabs from './Tabs.svelte';
  import Times from './Times.svelte';

  const VIEWS = { graph: Graph, actors: Actors, checkpoints: Checkpoints, time: Times, events: Events, state: State, letters: Letters, metrics: Metrics, script: Script, scaling: JobScaling, logs: JobLogs, settings: Settings };
  const OF_FIGURES = { graph: 'Graph', actors: 'Actors', checkpoints: 'Checkpoints', time: 'Event time', events: 'Events' };
  const OF_CLUSTER = { logs: 'Logs', settings: 'Settings' };

  const now = $derived(shown());
  const summary = $derived(live.info?.summary);
  const isRunning = $derived(now && !live.file && summary?.ended == null);
  // A program of an earlier version has no field `has_script`, and none of these views.
  const ofProgram = $derived(live.job?.has_script != null && { letters: 'Dead letters', metrics: 'Metrics', ...(live.job.has_script && { script: 'Script' }) });
  const names = $derived({ ...(now && OF_FIGURES), ...(isRunning && { state: 'State', ...ofProgram }), ...(live.info?.scaling && { scaling: 'Scaling' }), ...(live.info && OF_CLUSTER) });
  const view = $derived(names[route.view] ? route.view : Object.keys(names).find((name) => name !== 'scaling'));
  const View = $derived(VIEWS[view]);
  const restarts = $derived(live.info?.restarts ?? []);
  // The list names problems by the diagnosis of some seconds ago, which the figures replace.
  const known = $derived(now ? { ...summary, problem: null } : summary);
  const found = $derived(summary && isNow() ? findings(known, Date.now()) : []);
  const diagnosis = $derived.by(() => {
    const isRepeated = found.length > 0 && now?.diagnosis.kind === 'failure';
    return isRepeated || (summary?.ended != null && isNow()) ? null : now?.diagnosis;
  });
  const region = $derived(isNow() ? jobFinding(live.info?.region) : null);
  const isWaiting = $derived(!now && ['connecting', 'open'].includes(connection.status));
</script>

<div class="findings" aria-live="polite">
  {#each found as { title, text } (title)}
    <Finding isProblem {title}><pre>{text}</pre></Finding>
  {/each}
  {#if diagnosis}
    <Finding isProblem={diagnosis.problem} title={diagnosis.text || 'The first seconds are measured.'}>
      {#if diagnosis.advice}<span>{diagnosis.advice}</span>{/if}
      {#if diagnosis.problem}<span class="soft">Since {clock(diagnosis.since)}.</span>{/if}
    </Finding>
  {/if}
</div>
<!-- Outside of the findings, as screen readers would announce each new age. -->
{#if region}
  <Finding isProblem={region.isProblem} title={region.title}><span>{region.details.join(' ')}</span></Finding>
{/if}
{#if restarts.length}<Restarts {restarts} isOpen={!now} />{/if}

{#if isWaiting}
  <p class="soft">Waiting for the first figures.</p>
{:else if view}
  <Tabs {names} chosen={view} />
  <View />
{/if}

<style>
  .findings {
    display: grid;
    gap: 0.5rem;
    grid-template-columns: minmax(0, 1fr);
  }
  .findings:empty {
    display: none;
  }
  pre {
    flex-basis: 100%;
    max-height: 40vh;
    overflow: auto;
  }
  p {
    margin: 0;
  }
</style>
