<script>
  import { live } from '../lib/live.svelte.js';
  import Scaling from './Scaling.svelte';
</script>

<Scaling status={{ jobs: live.info?.scaling ? [live.info.scaling] : [], decisions: [] }} />
