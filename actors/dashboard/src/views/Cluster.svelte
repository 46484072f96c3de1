<script>
  // A cluster: its health in some sentences, its jobs, its machines and their logs, its regions, its scaling.
  import { cluster } from '../lib/cluster.svelte.js';
  import { connection } from '../lib/connection.svelte.js';
  import { moment } from '../lib/format.js';
  import { FAILURE_AGE, hasEnded } from '../lib/jobs.js';
  import { regionsFinding } from '../lib/regions.js';
  import { route, to } from '../lib/route.svelte.js';
  import Finding from './Finding.svelte';
  import Group from './Group.svelte';
  import JobManagers from './JobManagers.svelte';
  import Jobs from './Jobs.svelte';
  import MachineLog from './MachineLog.svelte';
  import Regions from './Regions.svelte';
  import Scaling from './Scaling.svelte';
  import Submit from './Submit.svelte';
  import Tabs from './Tabs.svelte';
  import TaskManagers from './TaskManagers.svelte';

  const names = $derived({ '': 'Jobs', machines: 'Machines', group: 'Raft group', ...(cluster.scaling && { scaling: 'Scaling' }), ...(cluster.regions && { regions: 'Regions' }), submit: 'Submit' });
  const view = $derived(['log', ...Object.keys(names)].includes(route.view) ? route.view : '');
  const count = (number, one, several) => `${number} ${number === 1 ? one : several}`;

  const running = $derived((cluster.jobs ?? []).filter((job) => job.status === 'RUNNING').length);
  const others = $derived((cluster.jobs ?? []).filter((job) => !hasEnded(job.status)).length - running);
  const silent = $derived((cluster.members ?? []).filter((member) => !member.alive));
  const leader = $derived((cluster.members ?? []).find((member) => member.leader));
  const latestLoss = $derived(Math.max(...cluster.lost.map((machine) => machine.at)));
  const free = $derived(cluster.taskmanagers.reduce((sum, machine) => sum + machine.free, 0));
  const slots = $derived(cluster.taskmanagers.reduce((sum, machine) => sum + machine.slots, 0));

  const isOld = $derived(connection.status === 'lost' || cluster.isOld);
  const regions = $derived(cluster.regions && !isOld ? regionsFinding(cluster.regions) : null);
  const problems = $derived.by(() => {
    if (isOld) return ['This is the latest known state.'];
    const found = [];
    if (!leader) found.push('No JobManager leads: too few of them answer.');
    if (silent.length) found.push(`${count(silent.length, 'JobManager does', 'JobManagers do')} not answer.`);
    if (slots === 0) found.push('No TaskManager reports, so no job can run.');
    if (cluster.now - latestLoss < FAILURE_AGE) {
      found.push(`${count(cluster.lost.length, 'TaskManager is', 'TaskManagers are')} lost, the latest since ${moment(latestLoss)}.`);
    }
    return found;
  });
</script>

{#if cluster.jobs && cluster.members}
  {#if cluster.members.length}
    <div aria-live="polite">
      <Finding isProblem={problems.length > 0} title={problems.join(' ') || 'All machines answer.'}>
        <!-- Screen readers announce problems, and not each change of a number. -->
        <span aria-live="off">
          {count(running, 'job runs', 'jobs run')}{others ? `, ${others} wait or restart` : ''}.
          {#if leader && !isOld}JobManager {leader.id} leads.{/if}
          {#if slots}{free} of {slots} slots are free.{/if}
        </span>
      </Finding>
    </div>
    {#if regions}
      <Finding isProblem={regions.isProblem} title={regions.title}><span>{regions.details.join(' ')}</span></Finding>
    {/if}
    <Tabs {names} chosen={view === 'log' ? 'machines' : view} />
  {/if}
  {#if view === 'log'}
    <MachineLog />
  {:else if view === 'machines'}
    <JobManagers />
    <TaskManagers />
  {:else if view === 'scaling'}
    <Scaling status={cluster.scaling} />
  {:else if view === 'regions'}
    <Regions status={cluster.regions} />
  {:else if view === 'submit'}
    <Submit />
  {:else if view === ''}
    <Jobs />
  {/if}
{:else if view !== 'group'}
  <p class="soft">Waiting for the list of jobs. <a href={to('group')}>The Raft group</a> shows whether a JobManager leads.</p>
{/if}
{#if view === 'group'}<Group />{/if}
