<script>
  import { get, token } from './lib/api.js';
  import { followCluster } from './lib/cluster.svelte.js';
  import { connection } from './lib/connection.svelte.js';
  import { duration, moment } from './lib/format.js';
  import { follow, live, open, openOwn, shown } from './lib/live.svelte.js';
  import { route, to } from './lib/route.svelte.js';
  import Cluster from './views/Cluster.svelte';
  import Header from './views/Header.svelte';
  import Job from './views/Job.svelte';
  import TimeSlider from './views/TimeSlider.svelte';
  import TokenForm from './views/TokenForm.svelte';

  let asked = $state(0);
  let failed = $state('');
  let isActionRefused = $state(false);
  const now = $derived(shown());
  const summary = $derived(live.info?.summary);
  const isList = $derived(route.job === 'jobs');
  const isSaved = openOwn();
  token.onNeeded = () => (isActionRefused = true);

  $effect(() => {
    void asked;
    if (isSaved) return;
    const { job } = route;
    const connect = isList ? followCluster : job ? () => follow(job) : openFirst;
    // A view that opens together with this change still needs the job that it was made for.
    queueMicrotask(connect);
  });

  /** Shows the only job, or the list of several. */
  async function openFirst() {
    // Without an answer, the view of a job tells why.
    const jobs = await get('jobs').catch(async (error) => {
      // A cluster without a leader can only show its JobManagers.
      const group = error.status === 503 && (await get('group').catch(() => null));
      return group ? null : [{}];
    });
    if (!jobs) return location.replace('#/jobs/group');

    const isCluster = jobs[0]?.slots != null;
    if (jobs.length !== 1) location.replace('#/jobs');
    else if (isCluster) location.replace(to('', {}, jobs[0].id));
    // After a restart, a single process has a job with another id.
    else follow('current');
  }

  $effect(() => {
    const name = isList ? null : (live.job?.name ?? summary?.name);
    document.title = name ? `${name} - Tidegate` : 'Tidegate';
  });

  async function load(event) {
    failed = '';
    try {
      await open(event.target.files[0]);
    } catch (error) {
      failed = `The file can't be shown: ${error.message}`;
    }
  }
</script>

<a class="skip" href="#main" onclick={(event) => (event.preventDefault(), document.getElementById('main').focus())}>Skip to the figures</a>
<Header {isSaved} {load} fail={(problem) => (failed = problem)} />

{#if failed}<p class="notice" role="alert">{failed}</p>{/if}
{#if connection.status === 'lost'}
  <p class="notice" role="status">The connection is lost: {connection.problem || 'the server does not answer'}. Retrying.</p>
{:else if connection.status === 'ended'}
  <p class="notice" role="status">
    The job has ended: {summary ? `${summary.status} at ${moment(summary.ended)}, after ${duration(summary.ended - summary.started)}` : now?.status}.
    {now ? 'These are its last figures.' : 'The cluster has no figures of it.'}
  </p>
{:else if connection.status === 'absent' && (now || !summary)}
  <p class="notice" role="status">{now ? 'These are the latest figures' : 'There are no figures'}: {connection.problem}</p>
{:else if connection.status === 'file'}
  <p class="notice" role="status">
    These figures were saved at {moment(live.history.at(-1)?.at)}.
    {#if !isSaved}<a href="#/" onclick={() => (asked += 1)}>Back to the live job</a>{/if}
  </p>
{/if}

<main id="main" tabindex="-1" data-at={now?.at}>
  {#if isActionRefused && connection.status !== 'token'}
    <TokenForm isForAction given={() => (isActionRefused = false)} />
  {/if}
  {#if connection.status === 'token'}
    <TokenForm problem={connection.problem} given={() => (asked += 1)} />
  {:else if isList}
    <Cluster />
  {:else}
    <Job />
  {/if}
</main>

{#if live.history.length > 1 && !isList}<TimeSlider />{/if}

<style>
  .skip {
    position: absolute;
    left: -999px;
  }
  .skip:focus {
    left: 1rem;
    top: 0.5rem;
  }
  .notice {
    margin: 0;
    padding: 0.5rem 1.2rem;
    background: var(--warn-back);
    border-bottom: 1px solid var(--line);
    overflow-wrap: anywhere;
  }
  main {
    padding: 1rem 1.2rem 5rem;
    display: grid;
    gap: 0.9rem;
    grid-template-columns: minmax(0, 1fr);
    outline: none;
  }
  @media (max-width: 500px) {
    main {
      padding-inline: 0.7rem;
    }
  }
</style>
