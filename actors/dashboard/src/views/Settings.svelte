<script>
  // With what a job was submitted, and from what it can resume.
  import { live } from '../lib/live.svelte.js';

  const info = $derived(live.info);
  const configuration = $derived(Object.entries(info.configuration ?? {}));

  // It would be hard to read within a shell's quotes. After its end, a job has its script only here.
  const script = $derived(info.arguments?.find((argument) => /\binsert\s+into\b/i.test(argument)));

  /** Puts an option and its value into one line. */
  const lines = $derived.by(() => {
    const found = [];
    for (const argument of info.arguments ?? []) {
      if (argument === script) continue;
      const isValue = !argument.startsWith('-') && /^-[^=]*$/.test(found.at(-1) ?? '');
      const word = /^[\w@%+=:,./*-]+$/.test(argument) ? argument : `'${argument.replaceAll("'", `'\\''`)}'`;
      if (isValue) found.push(`${found.pop()} ${word}`);
      else found.push(word);
    }
    return found.join('\n');
  });
</script>

{#if info.arguments}
  <section class="panel">
    <h2>Savepoints and checkpoint</h2>
    <dl>
      <dt>Newest checkpoint</dt>
      <dd>{#if info.checkpoint}<code class="whole">{info.checkpoint}</code>{:else}None{/if}</dd>
      <dt>Savepoints, newest first</dt>
      {#each (info.savepoints ?? []).toReversed() as savepoint (savepoint)}
        <dd><code class="whole">{savepoint}</code></dd>
      {:else}
        <dd>None</dd>
      {/each}
    </dl>
  </section>
  <section class="panel">
    <h2>Program</h2>
    <dl>
      {#if script}
        <dt>Script</dt>
        <dd><pre>{script.trim()}</pre></dd>
      {/if}
      <dt>Arguments</dt>
      <dd>{#if lines}<pre>{lines}</pre>{:else}None{/if}</dd>
      <dt>Environment variables</dt>
      <dd>{#if info.environment?.length}<code>{info.environment.join(', ')}</code>{:else}None{/if}</dd>
      <dt>SHA-256 of the program</dt>
      <dd><code class="whole">{info.program}</code></dd>
      {#if info.folder}
        <dt>Working folder</dt>
        <dd><code class="whole">{info.folder}</code></dd>
      {/if}
    </dl>
  </section>
  <section class="panel">
    <h2>Configuration</h2>
    <dl>
      {#each configuration as [key, value] (key)}
        <dt>{key}</dt>
        <dd><code>{value}</code></dd>
      {:else}
        <dd>Only defaults</dd>
      {/each}
    </dl>
  </section>
{:else}
  <p class="panel">The JobManagers are of an older version, which does not report the settings of jobs.</p>
{/if}

<style>
  dl {
    display: grid;
    grid-template-columns: minmax(10rem, max-content) minmax(0, 1fr);
    gap: 0.35rem 1.2rem;
    margin: 0.5rem 0 0;
  }
  dt {
    grid-column: 1;
    color: var(--soft);
    overflow-wrap: anywhere;
  }
  dd {
    grid-column: 2;
    margin: 0;
  }
  /* One click selects it, to copy it into a command. */
  .whole {
    user-select: all;
  }
  @media (max-width: 700px) {
    dl {
      grid-template-columns: minmax(0, 1fr);
      gap: 0.1rem;
    }
    dd {
      grid-column: 1;
      margin-bottom: 0.5rem;
    }
  }
</style>
