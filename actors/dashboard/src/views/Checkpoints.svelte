<script>
  import { bytes, clock, duration } from '../lib/format.js';
  import { about, live, shown } from '../lib/live.svelte.js';
  import { shortName, vertexNames } from '../lib/names.js';
  import { route, select } from '../lib/route.svelte.js';

  const PHASES = [
    ['start_delay', 'waits for its first barrier'],
    ['alignment', 'waits for the other barriers'],
    ['save', 'saves state and hands over output'],
    ['write', 'writes'],
  ];

  let checkpoints = $state.raw(null);
  let problem = $state('');
  const now = $derived(shown());

  $effect(() => {
    void now.at;
    about('checkpoints').then(
      (answer) => (checkpoints = answer),
      (error) => (problem = error.message),
    );
  });

  const history = $derived((checkpoints?.history ?? []).filter((one) => one.trigger_timestamp <= now.at));
  const chosen = $derived(history.find((one) => String(one.trigger_timestamp) === route.query.triggered) ?? history.find((one) => one.status !== 'IN_PROGRESS') ?? history[0]);
  const running = $derived(now.checkpoints.running);
  const longest = $derived(Math.max(1, ...history.map((one) => one.end_to_end_duration)));
  const names = $derived.by(() => {
    const found = {};
    vertexNames(live.job).forEach((name, id) => {
      const { task } = live.job.plan.vertices[id];
      found[task] = found[task] ? `${found[task]} -> ${name}` : name;
    });
    return found;
  });
  const subtasks = $derived(
    (chosen?.subtasks ?? [])
      .map((one) => ({
        ...one,
        write: Math.max(0, one.end_to_end_duration - one.start_delay - one.alignment - one.save),
      }))
      .sort((a, b) => b.end_to_end_duration - a.end_to_end_duration)
      .slice(0, 100),
  );
  const slowest = $derived(Math.max(1, subtasks[0]?.end_to_end_duration ?? 1));
</script>

{#if !live.job.checkpoints}
  <p class="panel">
    This job takes no checkpoints, so it restarts without its state after a failure. <code>--checkpoint-dir</code> and
    <code>--checkpoint-interval</code> change that.
  </p>
{:else if problem && !checkpoints}
  <p class="panel" role="alert">{problem}</p>
{:else if checkpoints}
  <section class="panel">
    <h2>Checkpoints</h2>
    <p class="soft">
      {checkpoints.counts.completed} complete, {checkpoints.counts.failed} failed, {checkpoints.counts.restored} restored.
      {#if running}
        Number {running.id} runs for {duration(running.lasts_ms)}: {running.acknowledged} of {running.subtasks} subtasks have acknowledged it.
        {#if running.acknowledged === running.subtasks}It is complete once it is recorded, and in a protected job also copied.{/if}
      {/if}
      Choose one to see where its time went.
    </p>
    <ol class="history">
      {#each history.toReversed() as one (`${one.id} ${one.trigger_timestamp}`)}
        <li>
          <button
            data-status={one.status}
            aria-pressed={one === chosen}
            title="{one.is_savepoint ? 'savepoint' : 'checkpoint'} {one.id}, {one.status}, {duration(one.end_to_end_duration)}"
            onclick={() => select({ triggered: one.trigger_timestamp })}
          >
            <span class="column" style:height="{6 + (44 * one.end_to_end_duration) / longest}px"></span>
            {one.status === 'FAILED' ? '!' : ''}{one.id}
          </button>
        </li>
      {:else}
        <li class="soft">None yet.</li>
      {/each}
    </ol>
  </section>

  {#if chosen}
    <section class="panel">
      <h2>{chosen.is_savepoint ? 'Savepoint' : 'Checkpoint'} {chosen.id}</h2>
      <p>
        {chosen.status.toLowerCase().replace('_', ' ')}, triggered at {clock(chosen.trigger_timestamp)}, {duration(chosen.end_to_end_duration)},
        {bytes(chosen.state_size)}, {chosen.num_acknowledged_subtasks} of {chosen.num_subtasks} subtasks
      </p>
      {#if chosen.failure_message}<p role="alert" class="bad">{chosen.failure_message}</p>{/if}
      <p class="legend">
        {#each PHASES as [id, name] (id)}<span><i class={id}></i>{name}</span>{/each}
      </p>
      <ul class="rows">
        {#each subtasks as one (`${one.task} ${one.subtask}`)}
          <li>
            <span class="name" title={names[one.task]}>{shortName(names[one.task] ?? '')} / {one.subtask}</span>
            <span class="bar">
              {#each PHASES as [id, name] (id)}
                {#if one[id] > 0}
                  <span class={id} style:width="{(100 * one[id]) / slowest}%" title="{name} for {duration(one[id])}"></span>
                {/if}
              {/each}
            </span>
            <span class="number">{duration(one.end_to_end_duration)}</span>
            <span class="number soft">{bytes(one.state_size)}</span>
          </li>
        {/each}
      </ul>
    </section>
  {/if}
{/if}

<style>
  .history {
    list-style: none;
    display: flex;
    align-items: end;
    gap: 2px;
    overflow-x: auto;
    padding: 2px;
    margin: 0;
  }
  .history button {
    display: grid;
    justify-items: center;
    align-content: end;
    gap: 2px;
    font-size: 0.7rem;
    border: 0;
    background: none;
    padding: 0.1rem;
    min-width: 1.6rem;
  }
  .history button[aria-pressed='true'] {
    background: var(--raised);
    font-weight: 700;
  }
  .column {
    width: 0.9rem;
    border-radius: 2px 2px 0 0;
    background: var(--tide);
  }
  [data-status='FAILED'] .column {
    background: var(--bad);
  }
  [data-status='IN_PROGRESS'] .column {
    background: repeating-linear-gradient(45deg, var(--tide) 0 3px, transparent 3px 6px);
  }
  ul li {
    grid-template-columns: minmax(6rem, 16rem) minmax(5rem, 1fr) 5rem 5.5rem;
    gap: 0.8rem;
    padding: 0.25rem 0;
  }
  .bar {
    display: flex;
    height: 0.8rem;
    background: var(--raised);
    border-radius: 3px;
    overflow: hidden;
  }
  .start_delay {
    background: var(--soft);
  }
  .alignment {
    background: var(--hatched);
  }
  .save {
    background: var(--busy);
  }
  .write {
    background: var(--tide);
  }
  .legend {
    display: flex;
    flex-wrap: wrap;
    gap: 0.2rem 1.2rem;
    color: var(--soft);
  }
  .legend i {
    display: inline-block;
    width: 1.2rem;
    height: 0.7rem;
    margin-right: 0.4rem;
    border-radius: 2px;
  }
  @media (max-width: 600px) {
    ul li {
      grid-template-columns: 1fr 4rem 5rem;
    }
    .bar {
      grid-column: 1 / -1;
      grid-row: 2;
    }
  }
</style>
