<script>
  // Writes a new script: with a preview of its rows, and its graph. The draft outlasts a reload, but not the values of its variables.
  import { tick } from 'svelte';
  import { Action } from '../lib/action.svelte.js';
  import { send } from '../lib/api.js';
  import { session } from '../lib/caller.svelte.js';
  import { scriptOf } from '../lib/info.js';
  import { Polled } from '../lib/polled.svelte.js';
  import { recall, remember } from '../lib/preferences.svelte.js';
  import { Preview, checkScript } from '../lib/preview.svelte.js';
  import { route, select, to } from '../lib/route.svelte.js';
  import { Start } from '../lib/start.svelte.js';
  import { EXAMPLE, JOB_FIELDS, argumentsOf, filledIn, variablesIn, writes } from '../lib/submission.js';
  import Sentence from '../parts/Sentence.svelte';
  import JobFields from './JobFields.svelte';
  import NeedsRole from './NeedsRole.svelte';
  import PlanGraph from './PlanGraph.svelte';
  import PreviewRows from './PreviewRows.svelte';
  import SqlEditor from './SqlEditor.svelte';
  import Twins from './Twins.svelte';
  import Variables from './Variables.svelte';

  /** @typedef {{ job: string | null, warnings: string[], plan: import('../lib/types.js').Plan }} Checked */

  const NAME_VARIABLE = 'TIDEGATE_JOB_NAME';

  let draft = $state(recall('draft', { script: '', ...JOB_FIELDS }));
  let values = $state(/** @type {Record<string, string>} */ ({}));
  let preview = $state.raw(/** @type {Preview | null} */ (null));
  let checked = $state.raw(/** @type {Checked | null} */ (null));
  const [action, start] = [new Action(), new Start()];
  /** @type {SqlEditor} */
  let editor;
  /** @type {HTMLElement} */
  let results;

  const isAllowed = $derived(session.caller.may_run_sql);
  const isIdle = $derived(!action.isBusy && draft.script.trim() !== '');
  const isJob = $derived(writes(draft.script));
  const variables = $derived(filledIn(variablesIn(draft.script), values));
  const ofScript = $derived({ script: draft.script, variables, folder: draft.folder || null });

  $effect(() => remember('draft', $state.snapshot(draft)));
  $effect(() => () => preview?.stop());
  $effect(() => {
    void ofScript;
    action.failure = null;
  });
  $effect(() => {
    if (!route.query.example) return;
    draft.script ||= EXAMPLE;
    select({ example: null });
  });

  /** @type {Polled<{ script: string }[]>} */
  const copied = new Polled(() => (route.query.from ? `jobs/${encodeURIComponent(route.query.from)}/series/scripts` : null));
  /** @type {Polled<import('../lib/types.js').Info>} */
  const copiedJob = new Polled(() => (route.query.from ? `jobs/${encodeURIComponent(route.query.from)}/info` : null));
  $effect(() => {
    if (!route.query.from || !copied.answer || !copiedJob.answer) return;
    // A job that has failed within seconds has only its arguments.
    draft.script = copied.answer.at(-1)?.script ?? scriptOf(copiedJob.answer) ?? '';
    select({ from: null });
  });

  function request() {
    const name = draft.name.trim() && { [NAME_VARIABLE]: draft.name.trim() };
    return { ...ofScript, variables: { ...variables, ...name }, arguments: argumentsOf(draft) };
  }

  /** @type {(signal?: AbortSignal) => Promise<Checked>} */
  const checkJob = (signal) => send('sql', { action: 'check', ...request() }, signal);

  /** @param {AbortSignal} signal */
  function findMistake(signal) {
    return isJob ? checkJob(signal) : checkScript(ofScript, signal);
  }

  /** @param {() => Promise<unknown>} work */
  async function act(work) {
    preview?.stop();
    [preview, checked, start.twins] = [null, null, []];
    await action.run(work);
    if (action.failure?.place) editor.point(action.failure);
    else reveal();
  }

  async function reveal() {
    await tick();
    results?.scrollIntoView({ block: 'nearest' });
  }

  function showRows() {
    if (!isAllowed || action.isBusy) return;
    act(async () => {
      const started = (preview = new Preview());
      // The buttons are free again while the rows arrive.
      started.run(ofScript).then(reveal, (error) => (preview === started ? act(() => Promise.reject(error)) : undefined));
    });
  }

  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    act(() => {
      const content = request();
      return start.run(content, checkJob().then(({ plan }) => plan.job), async (id) => {
        checked = await send('sql', { action: 'submit', id, ...content });
        if (checked?.warnings.length === 0) location.assign(to('', {}, id));
      });
    });
  }
</script>

{#if !isAllowed}<NeedsRole what="New SQL" role="admin" />{/if}
<form hidden={!isAllowed} onsubmit={submit} style:--editor={preview || checked ? '232px' : null}>
  <section class="panel" aria-label="Script">
    <SqlEditor bind:this={editor} bind:script={draft.script} check={isAllowed ? findMistake : undefined} run={showRows} inputs={JSON.stringify([draft, values])} />
    <div class="head">
      <div class="tools">
        <button type="button" disabled={!isIdle} onclick={showRows} title="Shows the first rows of the last query, and writes nothing">Preview</button>
        <button type="button" disabled={!isIdle || !isJob} onclick={() => act(async () => (checked = await checkJob()))} title="Draws the graph of the job">Check</button>
        {#if !draft.script.trim()}<button type="button" class="plain" onclick={() => (draft.script = EXAMPLE)}>Insert an example</button>{/if}
      </div>
      <div class="tools">
        {#if draft.script.trim() && !isJob}<small>A job needs an INSERT INTO.</small>{/if}
        <button class="main" disabled={!isIdle || !isJob}>{action.isBusy ? 'Working…' : 'Submit'}</button>
      </div>
    </div>
  </section>

  <section class="panel" aria-label="Settings">
    <h2>Job</h2>
    <JobFields bind:fields={draft} isWanted={isJob && !preview} nameHint="That of its first target">
      <Variables names={variablesIn(draft.script)} bind:values />
    </JobFields>
  </section>
</form>

<div class="stack results" bind:this={results}>
  {#if action.failure && !action.failure.place}<p class="failure" role="alert"><Sentence text={action.failure.message.replace("job 'preview' failed", 'The preview failed')} /></p>{/if}
  <Twins twins={start.twins}>Press <em>Submit</em> once more to start it anyway.</Twins>
  {#if preview}<PreviewRows {preview} />{/if}
  {#if checked}
    <section class="panel" aria-label="Graph">
      <h2>{#if checked.job}<a href={to('', {}, checked.job)}>The job</a> was submitted{:else}The script is valid{/if}</h2>
      {#each checked.warnings as warning, index (index)}<p class="warning">{warning}</p>{/each}
      <PlanGraph plan={checked.plan} />
    </section>
  {/if}
</div>

<style>
  form:not([hidden]) {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 360px;
    gap: var(--s3);
  }
  .tools {
    gap: var(--s2);
  }
  .results {
    scroll-margin: var(--s4);
  }
  @media (max-width: 900px) {
    form:not([hidden]) {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
