<script>
  // Returns a job to the program or the script from before its latest upgrade.
  import { send } from '../lib/api.js';
  import { moment } from '../lib/format.js';
  import { CLOCK_SKEW, replacesProgram, scriptOf } from '../lib/info.js';
  import { refreshInfo } from '../lib/live.svelte.js';
  import { once } from '../lib/once.js';
  import { Polled } from '../lib/polled.svelte.js';
  import Dialog from '../parts/Dialog.svelte';
  import Difference from '../parts/Difference.svelte';

  /** @type {{ info: import('../lib/types.js').Info, close: () => void }} */
  let { info, close } = $props();

  const { id, name } = $derived(info.summary);
  const undone = $derived(info.changes.findLast(replacesProgram));
  /** @type {Polled<{ at: number, script: string }[]>} */
  const scripts = new Polled(() => (scriptOf(info) ? `jobs/${id}/series/scripts` : null));
  const [previous, present] = $derived(scripts.answer?.slice(-2) ?? []);

  const rollBack = () => once([id, 'rollback'], (handover) => send(`jobs/${id}/handovers/${handover}`, { rollback: true })).then(refreshInfo);
</script>

<Dialog title="Roll {name} back" verb="Roll back" act={rollBack} {close}>
  <p>
    The program from before the {undone ? `${undone.kind} of ${moment(undone.at)}` : 'latest upgrade'} takes over. The job keeps its present state
    and size, and what it has written stays.
  </p>
  {#if present && undone && present.at > undone.at - CLOCK_SKEW}<Difference before={present.script} after={previous.script} />{/if}
</Dialog>
