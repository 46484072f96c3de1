<script>
  // Submits an ended job again, with its state.
  import { get, send } from '../lib/api.js';
  import { live } from '../lib/live.svelte.js';
  import { once } from '../lib/once.js';
  import { to } from '../lib/route.svelte.js';

  let dialog;
  let problem = $state('');
  let isBusy = $state(false);
  // A second job of the same name would write the same output again.
  let twins = $state.raw([]);

  const job = $derived(live.info.summary);
  // A job that finished resumes only if a savepoint stopped it: otherwise it has processed all of its input.
  const hasState = $derived(live.info.savepoints.length > 0 || (job.status !== 'FINISHED' && live.info.checkpoint != null));

  async function ask() {
    problem = '';
    const jobs = await get('jobs').catch(() => []);
    twins = jobs.filter((one) => one.name === job.name && one.ended == null);
    dialog.showModal();
  }

  async function resume() {
    isBusy = true;
    try {
      const id = await once([job.id, 'resume'], (id) => send(`jobs/${job.id}/resume?id=${id}`, null));
      dialog.close();
      location.hash = to('', { at: null }, id);
    } catch (error) {
      problem = error.message;
    }
    isBusy = false;
  }
</script>

{#if hasState}
  <button onclick={ask} aria-haspopup="dialog">Resume</button>
{:else if job.status !== 'FINISHED'}
  <span class="soft">No checkpoint to resume from</span>
{/if}

<dialog bind:this={dialog} aria-labelledby="resume">
  <h2 id="resume">Resume {job.name}</h2>
  <p>The cluster submits the program again, with the same arguments. The new job resumes from the savepoint that stopped this one, or from
    its newest checkpoint.</p>
  {#if twins.length}
    <p role="alert">
      <strong>! A job of this name is active already:</strong>
      {#each twins.slice(0, 3) as twin (twin.id)}<a href={to('', { at: null }, twin.id)}>{twin.id.slice(0, 8)}</a>{' '}{/each}
    </p>
  {/if}
  {#if problem}<p role="alert" class="bad">{problem}</p>{/if}
  <button onclick={resume} disabled={isBusy}>{isBusy ? 'Resuming...' : 'Resume the job'}</button>
  <!-- The first key must do no harm. -->
  <!-- svelte-ignore a11y_autofocus -->
  <button autofocus onclick={() => dialog.close()}>Change nothing</button>
</dialog>
