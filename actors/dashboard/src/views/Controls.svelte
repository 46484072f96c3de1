<script>
  // Orders to an active job of a cluster. The cluster rejects those for which the token has no permission.
  import { get, send } from '../lib/api.js';
  import { pause } from '../lib/connection.svelte.js';
  import { live } from '../lib/live.svelte.js';
  import { once } from '../lib/once.js';

  let problem = $state('');
  let told = $state('');
  let isBusy = $state(false);
  let dialog;
  let parallelism = $state(1);

  const job = $derived(live.info.summary);

  /** Gives an order and waits for the job's answer. */
  async function order(action) {
    const orders = `jobs/${job.id}/orders`;
    const answer = await once([orders, action], async (id) => {
      await send(`${orders}?id=${id}`, action);
      for (;;) {
        const found = await get(`${orders}/${id}`);
        if (found) return found;
        await pause(300);
      }
    });
    if (answer.Err) throw new Error(answer.Err);
    return answer.Ok;
  }

  async function act(what) {
    [isBusy, problem, told] = [true, '', ''];
    try {
      told = await what();
    } catch (error) {
      problem = error.message;
    }
    isBusy = false;
  }

  const savepoint = () => act(async () => `Savepoint: ${await order({ savepoint: { folder: null } })}`);
  const stop = () => act(async () => `Stopped with savepoint ${await order({ stop: { folder: null, drain: false } })}`);
  // The end of the job is the answer.
  const cancel = () => act(() => once([job.id, 'cancel'], (id) => send(`jobs/${job.id}/orders?id=${id}`, 'cancel').then(() => '')));
  const rescale = () =>
    act(async () => {
      await send(`jobs/${job.id}/parallelism`, parallelism);
      return `The job resumes with ${parallelism} subtasks.`;
    });

  function ask() {
    parallelism = live.job?.settings.parallelism ?? 1;
    dialog.showModal();
  }

  function choose(action) {
    dialog.close();
    action();
  }
</script>

<button onclick={ask} disabled={isBusy} aria-haspopup="dialog">{isBusy ? 'Working...' : 'Control'}</button>
{#if problem}<span role="alert" class="bad">{problem}</span>{/if}
{#if told}<span role="status">{told}</span>{/if}

<dialog bind:this={dialog} aria-labelledby="control">
  <h2 id="control">{job.name}</h2>
  {#if live.job?.checkpoints}
    <button onclick={() => choose(savepoint)}>Take a savepoint</button>
    <button onclick={() => choose(stop)}>Stop with a savepoint</button>
    <form onsubmit={(event) => (event.preventDefault(), choose(rescale))}>
      <label>Parallelism <input type="number" min="1" bind:value={parallelism} required /></label>
      <button>Change</button>
    </form>
  {/if}
  <button class="bad" onclick={() => choose(cancel)}>Cancel the job: what no checkpoint holds is lost</button>
  <!-- The first key must do no harm. -->
  <!-- svelte-ignore a11y_autofocus -->
  <button autofocus onclick={() => dialog.close()}>Change nothing</button>
</dialog>

<style>
  form {
    display: flex;
    gap: 0.5rem;
    align-items: center;
  }
  input {
    width: 5rem;
  }
</style>
