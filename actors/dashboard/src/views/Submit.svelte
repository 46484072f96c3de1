<script module>
  // The draft outlasts a look at another view.
  const draft = $state({ kind: 'script', script: '', options: '', folder: '', showsRecords: false });
</script>

<script>
  // Submits a script or a program. The cluster refuses what the token's role doesn't allow, and says which role would.
  import { get, send, upload } from '../lib/api.js';
  import { moment } from '../lib/format.js';
  import { idOf, once } from '../lib/once.js';
  import { to } from '../lib/route.svelte.js';
  import { variablesIn, wordAt, words } from '../lib/submission.js';

  /** @typedef {{ id: number, parallelism: number, operators: { name: string }[] }} Vertex */
  /** @typedef {{ job: string | null, warnings: string[], plan: { job: string, vertices: Vertex[] } }} Checked */

  let programs = $state.raw(/** @type {{ id: string, name: string, uploaded: number }[]} */ ([]));
  let program = $state('');
  let files = $state(/** @type {FileList | undefined} */ (undefined));
  let editor = $state(/** @type {HTMLTextAreaElement | undefined} */ (undefined));
  let checked = $state.raw(/** @type {Checked | null} */ (null));
  let problem = $state('');
  let isBusy = $state(false);
  // A second job of the same name would write the same output again. The next press for the same request submits it anyway.
  let twins = $state.raw(/** @type {{ id: string, name: string }[]} */ ([]));
  let warnedOf = '';
  const values = $state(/** @type {Record<string, string>} */ ({}));

  const options = () => {
    const given = words(draft.options);
    return draft.showsRecords && !given.includes('--show-records') ? [...given, '--show-records'] : given;
  };
  /** @param {string} id */
  const open = (id) => location.assign(to('', {}, id));

  async function listPrograms() {
    programs = (await get('/jars')).files;
  }

  /**
   * Submits a job once, unless the user has yet to learn of an active one with its name.
   * @param {object} request
   * @param {() => Promise<string>} findName
   * @param {(id: string) => Promise<void>} start
   */
  async function submitOnce(request, findName, start) {
    const key = JSON.stringify(request);
    /** @type {[string, { id: string, name: string, ended: number | null }[]]} */
    const [name, jobs] = await Promise.all([findName(), get('jobs')]);
    // If the job of a lost answer is among them, this press only repeats its request.
    const isRepeated = jobs.some((job) => job.id === idOf(request));
    const found = jobs.filter((job) => job.name === name && job.ended == null);
    if (found.length > 0 && !isRepeated && warnedOf !== key) {
      [twins, warnedOf] = [found, key];
      return;
    }

    await once(request, start);
    warnedOf = '';
  }

  function scriptRequest() {
    const given = variablesIn(draft.script).filter((name) => values[name]);
    const variables = Object.fromEntries(given.map((name) => [name, values[name]]));
    return { script: draft.script, arguments: options(), variables, folder: draft.folder || null };
  }

  /** @returns {Promise<Checked>} */
  const checkScript = () => send('sql', { action: 'check', ...scriptRequest() });

  async function sendScript() {
    const request = scriptRequest();
    const findName = async () => (await checkScript()).plan.job;
    await submitOnce(request, findName, async (id) => {
      checked = await send('sql', { action: 'submit', id, ...request });
      if (checked?.warnings.length === 0) open(id);
    });
  }

  async function sendProgram() {
    const given = options();
    if (!program) {
      // After a mistake in the options, it need not be sent again.
      const uploaded = await upload(files?.[0]);
      await listPrograms();
      program = uploaded;
    }

    const request = { artifact: program, arguments: given, folder: draft.folder };
    // That route has no folder, so the plan may fail. The submission itself reports each real mistake.
    const findName = () => send(`/jars/${encodeURIComponent(program)}/plan`, { programArgsList: given }).then(({ plan }) => plan.name, () => '');
    await submitOnce(request, findName, async (id) => {
      await send(`jobs/${id}/submit`, request);
      open(id);
    });
  }

  /** @param {() => Promise<void>} work */
  async function act(work) {
    [isBusy, problem, checked, twins] = [true, '', null, []];
    await work().catch(({ message, place }) => {
      problem = place ? `Line ${place.line}, column ${place.column}: ${message}` : message;
      if (!place) return;
      editor?.setSelectionRange(...wordAt(draft.script, place));
      editor?.focus();
    });
    isBusy = false;
  }

  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    act(draft.kind === 'script' ? sendScript : sendProgram);
  }

  listPrograms().catch((error) => (problem = error.message));
</script>

<form class="panel" onsubmit={submit}>
  <div class="tools" role="radiogroup" aria-label="Kind of job">
    <label><input type="radio" name="kind" value="script" bind:group={draft.kind} /> A SQL script</label>
    <label><input type="radio" name="kind" value="program" bind:group={draft.kind} /> A program</label>
  </div>

  {#if draft.kind === 'script'}
    <label class="field">
      Script
      <textarea name="script" rows="14" spellcheck="false" required bind:this={editor} bind:value={draft.script} placeholder="CREATE TABLE ..; INSERT INTO .. SELECT ..;"></textarea>
    </label>
    {#each variablesIn(draft.script) as name (name)}
      <label class="field">Variable {name} <input type="password" autocomplete="off" bind:value={values[name]} /></label>
    {/each}
  {:else}
    <label class="field">
      Program
      <select name="program" bind:value={program}>
        <option value="">Upload a new one</option>
        {#each programs as { id, name, uploaded } (id)}<option value={id}>{name}, stored at {moment(uploaded)}</option>{/each}
      </select>
    </label>
    {#if !program}<label class="field">Executable <input type="file" name="executable" required bind:files /></label>{/if}
  {/if}

  <label class="field">
    Options
    <input name="options" bind:value={draft.options} autocomplete="off" spellcheck="false" placeholder="--parallelism 2 --checkpoint-dir /shared/checkpoints" />
  </label>
  <label class="field">
    Folder at which relative paths start; it must exist on each TaskManager
    <input name="folder" bind:value={draft.folder} spellcheck="false" placeholder="The leader's working directory" />
  </label>
  <label><input type="checkbox" name="records" bind:checked={draft.showsRecords} /> Show its records and state to all who may read</label>

  <div class="tools">
    {#if draft.kind === 'script'}<button type="button" disabled={isBusy} onclick={() => act(async () => void (checked = await checkScript()))}>Check</button>{/if}
    <button class="main" disabled={isBusy}>{isBusy ? 'Working...' : 'Submit'}</button>
    <span class="soft">New scripts and uploads require the admin role. The submit role can start a stored program.</span>
  </div>

  {#if problem}<pre role="alert" class="bad">{problem}</pre>{/if}
  {#if twins.length}
    <p role="alert">
      <strong>! A job named {twins[0].name} is active already:</strong>
      {#each twins.slice(0, 3) as twin (twin.id)}<a href={to('', {}, twin.id)}>{twin.id.slice(0, 8)}</a>{' '}{/each}
      A second one would write the same output again. Press <em>Submit</em> once more to start it anyway.
    </p>
  {/if}
  {#if checked}
    <div role="status">
      <strong>{#if checked.job}<a href={to('', {}, checked.job)}>The job</a> was submitted.{:else}The script is valid.{/if}</strong>
      {#each checked.warnings as warning, index (index)}<p>Warning: {warning}</p>{/each}
      {#each checked.plan.vertices as { id, operators, parallelism } (id)}
        <pre>[{id}] {operators.map(({ name }) => name).join(' -> ')}  x{parallelism}</pre>
      {/each}
    </div>
  {/if}
</form>

<style>
  form,
  .field {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 0.7rem;
  }
  .field {
    gap: 0.2rem;
  }
  .tools {
    margin: 0;
  }
  textarea {
    font: 12.5px/1.5 ui-monospace, SFMono-Regular, Menlo, Consolas, monospace;
    resize: vertical;
  }
  .main {
    background: var(--tide);
    border-color: var(--tide);
    color: var(--panel);
  }
</style>
