<script>
  // Edits the script of a running job. The reader sees the difference and the verdict on the state, and then upgrades.
  import { untrack } from 'svelte';
  import { Action } from '../lib/action.svelte.js';
  import { send } from '../lib/api.js';
  import { refreshInfo } from '../lib/live.svelte.js';
  import { once } from '../lib/once.js';
  import { resultOf } from '../lib/orders.js';
  import { recall, remember } from '../lib/preferences.svelte.js';
  import { Preview, checkScript } from '../lib/preview.svelte.js';
  import { to } from '../lib/route.svelte.js';
  import { filledIn, variablesIn } from '../lib/submission.js';
  import Difference from '../parts/Difference.svelte';
  import Sentence from '../parts/Sentence.svelte';
  import PreviewRows from './PreviewRows.svelte';
  import SqlEditor from './SqlEditor.svelte';
  import Variables from './Variables.svelte';

  /** @type {{ info: import('../lib/types.js').Info, present: string }} */
  let { info, present } = $props();

  const job = untrack(() => info.summary.id);
  const key = `draft-${job}`;
  /** `base` is the script from which the draft has started. */
  const draft = $state(recall(key, untrack(() => ({ script: present, base: present }))));
  let values = $state(/** @type {Record<string, string>} */ ({}));
  let dropsState = $state(false);
  let isOpen = true;
  let preview = $state.raw(/** @type {Preview | null} */ (null));
  /** The verdict, and the request that it is about. */
  let verdict = $state.raw(/** @type {{ of: string, isGood: boolean, text: string, warnings: string[] } | null} */ (null));
  const action = new Action();
  /** @type {SqlEditor} */
  let editor;

  const isChanged = $derived(draft.script.trim() !== present.trim());
  const newVariables = $derived(variablesIn(draft.script).filter((name) => !info.environment?.includes(name)));
  const variables = $derived(filledIn(newVariables, values));
  const ofScript = $derived({ script: draft.script.trimEnd(), variables, job });
  const request = $derived({ action: 'upgrade', ...ofScript, allow_non_restored_state: dropsState });
  const current = $derived(verdict?.of === JSON.stringify(request) ? verdict : null);

  $effect(() => remember(key, isChanged ? $state.snapshot(draft) : null));
  $effect(() => () => {
    isOpen = false;
    preview?.stop();
  });

  /** @param {() => Promise<unknown>} work */
  async function act(work) {
    preview?.stop();
    preview = null;
    await action.run(work);
    if (action.failure?.place) editor.point(action.failure);
  }

  function showRows() {
    if (action.isBusy) return;
    act(async () => {
      const started = (preview = new Preview());
      started.run(ofScript).catch((error) => (preview === started ? act(() => Promise.reject(error)) : undefined));
    });
  }

  async function checkState() {
    const [of, content] = [JSON.stringify(request), { ...request, options: { check: true } }];
    verdict = null;
    const { handover, warnings } = await once(content, (id) => send('sql', { ...content, id }));
    const outcome = await resultOf(job, handover).then((text) => ({ isGood: true, text }), ({ message }) => ({ isGood: false, text: message }));
    verdict = { of, warnings, ...outcome };
  }

  async function upgrade() {
    const content = request;
    const { handover } = await once(content, (id) => send('sql', { ...content, id }));
    await refreshInfo();
    // Until then, the job's script is still the old one.
    await resultOf(job, handover);
    remember(key, null);
    if (isOpen) location.assign(to('script'));
  }

  function discard() {
    Object.assign(draft, { script: present, base: present });
  }
</script>

<div class="pair" style:--editor={preview ? null : 'max(240px, var(--room) - 80px)'}>
  <section class="panel" aria-label="Script">
    <SqlEditor bind:this={editor} bind:script={draft.script} check={(signal) => checkScript(ofScript, signal)} run={showRows} inputs={JSON.stringify(ofScript)} />
    {#if draft.script.includes('******')}<p class="warning">The stars stand for text that is hidden as a secret. Write a variable such as <code>{'${PASSWORD}'}</code> in their place.</p>{/if}
    <Variables names={newVariables} bind:values />
    <div class="tools">
      <button disabled={action.isBusy} onclick={showRows} title="Shows the first rows of the query, and writes nothing">Preview</button>
      <button disabled={!isChanged} onclick={discard}>Discard the changes</button>
      <a href={to('script')}>Close the editor</a>
    </div>
  </section>

  <section class="panel" aria-label="Upgrade">
    <h2>1. The difference</h2>
    {#if isChanged && draft.base !== present}<p class="warning">The job has been upgraded since this draft began. The difference is to its present script.</p>{/if}
    {#if isChanged}<Difference before={present} after={draft.script} />{:else}<p class="soft">Change the script, and the difference appears here.</p>{/if}

    <h2>2. The verdict on its state</h2>
    {#if current}
      <p class={current.isGood ? 'passed' : 'failure'} role="status">
        {#if current.isGood}<b>The job can keep going with this script.</b>{:else}<b>The job cannot go on with this script:</b> <Sentence text={current.text} />{/if}
      </p>
      {const notices = $derived(current.isGood ? current.text.split(/\n\s*- /).slice(1) : [])}
      {#each [...notices, ...current.warnings] as warning, index (index)}<p class="warning"><Sentence text={warning} /></p>{/each}
    {:else}
      <p class="soft" role="status">{action.isBusy && info.summary.handover ? `Now: ${info.summary.handover}` : 'The cluster tries a copy of the state with the new script. The job goes on meanwhile.'}</p>
    {/if}
    {#if dropsState || current?.isGood === false}
      <label><input type="checkbox" bind:checked={dropsState} /> Drop the state that the new script can't use</label>
    {/if}
    {#if action.failure && !action.failure.place}<p class="failure" role="alert">{action.failure.message}</p>{/if}
    <div><button class={{ main: isChanged && !current?.isGood }} disabled={!isChanged || action.isBusy} onclick={() => act(checkState)}>Check the state</button></div>

    <h2>3. The upgrade</h2>
    <p class="soft">The new script takes over without a record lost or doubled, and can be rolled back.</p>
    <div><button class={{ main: current?.isGood }} disabled={!isChanged || !current?.isGood || action.isBusy} onclick={() => act(upgrade)}>Upgrade the job</button></div>
  </section>
</div>
{#if preview}<PreviewRows {preview} />{/if}

<style>
  .pair {
    display: grid;
    grid-template-columns: minmax(0, 3fr) minmax(0, 2fr);
    gap: var(--s3);
  }
  .pair section:last-child {
    gap: var(--s2);
  }
  h2:not(:first-child) {
    margin-top: var(--s3);
  }
  .passed {
    padding: var(--s2) var(--s3);
    overflow-wrap: anywhere;
    background: var(--good-back);
    border-radius: var(--round);
  }
  @media (max-width: 900px) {
    .pair {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
