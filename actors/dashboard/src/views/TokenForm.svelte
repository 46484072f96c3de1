<script>
  import { token } from '../lib/api.js';

  let { problem = '', isForAction = false, given } = $props();
  let value = $state('');

  function submit(event) {
    event.preventDefault();
    token.set(value);
    given();
  }
</script>

<form class="panel" onsubmit={submit}>
  <h2>{isForAction ? 'Enter a token that allows this, and try again' : 'This page needs a token'}</h2>
  <p class="soft">
    For a single job, it is the value of <code>TIDEGATE_TOKEN</code> in its environment. For a cluster, <code>tidegate token create</code>
    creates one. The token stays in this tab.
  </p>
  <label>Token <input name="token" type="password" bind:value {@attach (field) => field.focus()} autocomplete="off" required /></label>
  <div>
    <button>{isForAction ? 'Use it' : 'Show the page'}</button>
    {#if isForAction}<button type="button" onclick={given}>Close</button>{/if}
  </div>
  {#if problem && token.get()}<p role="alert">The last one was refused: {problem}</p>{/if}
</form>

<style>
  form {
    max-width: 34rem;
    display: grid;
    gap: 0.6rem;
    justify-items: start;
  }
  p {
    margin: 0;
  }
</style>
