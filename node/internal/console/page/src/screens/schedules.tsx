import type {Schedule} from '../../gen/tierq/v1/schedule_pb';
import {deleteSchedule, fitsAForm, pauseSchedule, putSchedule, runSchedule} from '../actions/schedule';
import {api, of, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {num} from '../format';
import {durationText} from '../parse';
import {usePoll} from '../poll';
import {queueHref} from '../route';
import {zone} from '../settings';
import {Act} from '../ui/dialog';
import {Bad, Command, Loaded, Prose, QueueName, Section, Time, Unit, UserText, Warn} from '../ui/parts';
import {Pager, Table, useCursors} from '../ui/table';

export const schedulesOnAPage = 20;

export interface Scheduled {
  queue: QueueRef;
  schedule: Schedule;
}

function When({schedule: {spec}}: Scheduled) {
  if (!spec?.cron) return <>every {durationText(spec?.everyMs ?? 0n)}</>;
  return <><code><UserText text={spec.cron}/></code><Unit>{spec.zone || 'UTC'}</Unit></>;
}

function State({schedule: {spec, ahead, refusal, skipping}}: Scheduled) {
  if (spec?.paused) return <Warn>paused</Warn>;
  if (ahead) return <Bad>stopped by a wrong clock: resume it</Bad>;
  if (skipping) return <Warn>skipping: waits for {skipping.groups.join(', ') || 'a first group'}</Warn>;
  if (!refusal) return <>active</>;
  if (refusal.sinceUnixMs > 0) return <Bad>publish refused: <Prose text={refusal.text}/></Bad>;
  return <>active<small class="line">A run was refused at <Time at={refusal.unixMs}/>: {refusal.name}</small></>;
}

function Actions({queue, schedule}: Scheduled) {
  const {name, spec, ahead} = schedule;
  const runs = !spec?.paused && !ahead;
  return <>
    <Act kind="plain" action={() => runSchedule(queue, name)}>Run now</Act>
    <Act kind="plain" action={() => pauseSchedule(queue, name, runs)}>{runs ? 'Pause' : 'Resume'}</Act>
    {fitsAForm(spec) && <Act kind="plain" action={() => putSchedule(queue, schedule)}>Change</Act>}
    <Act kind="plain danger" action={() => deleteSchedule(queue, name)}>Delete</Act>
  </>;
}

export function ScheduleTable({rows, empty, withQueue}: {rows: Scheduled[]; empty: string; withQueue?: boolean}) {
  const fleet = useFleet();
  const admin = (r: Scheduled) => may(fleet, 'admin', r.queue);
  return <Table label="Schedules" class="cards" rows={rows} empty={empty}
    id={({queue, schedule}) => `${queue.tenant}/${queue.name}/${schedule.name}`} columns={[
      {title: 'Schedule', class: 'name', cell: r => r.schedule.name},
      withQueue === true && {title: 'Queue', class: 'text', cell: ({queue}) =>
        <a href={queueHref(queue, 'queues', {tab: 'schedules'})}><QueueName queue={queue}/></a>},
      {title: 'When', class: 'text long', cell: r => <When {...r}/>},
      {title: `Next run (${zone.value ? 'your zone' : 'UTC'})`, class: 'whole next',
        cell: ({schedule: {nextUnixMs: [at]}}) => at !== undefined && <Time at={at}/>},
      {title: 'Last run', class: 'whole minor', cell: ({schedule: s}) => s.lastUnixMs > 0 && <Time at={s.lastUnixMs}/>},
      {title: 'Runs', class: 'n minor', cell: r => num(r.schedule.fired)},
      {title: 'Skipped', class: 'n minor', cell: r => num(r.schedule.skipped)},
      {title: 'State', class: 'text', cell: r => <State {...r}/>},
      rows.some(admin) && {title: 'Actions', class: 'n actions', cell: r => admin(r) && <Actions {...r}/>},
    ]}/>;
}

export function QueueSchedules({queue, count}: {queue: QueueRef; count?: bigint}) {
  const admin = may(useFleet(), 'admin', queue);
  const cursors = useCursors<string>();
  const request = {queue: queue.name, after: cursors.at, limit: schedulesOnAPage};
  const poll = usePoll(request, o => api.schedules.listSchedules(request, of(queue, o)),
    {version: count === 0n ? 'none' : undefined});
  return <Section title="Schedules"
    acts={admin && <Act kind="plain" action={() => putSchedule(queue)}>Create a schedule</Act>}>
    <Loaded poll={poll}>{({schedules, nextAfter}) => <>
      <ScheduleTable rows={schedules.map(schedule => ({queue, schedule}))}
        empty={cursors.at ? 'The queue has no more schedules.'
          : 'The queue has no schedule. A schedule publishes a message by a cron expression or at an interval.'}/>
      <Pager back={cursors.back} next={nextAfter ? () => cursors.go(nextAfter) : undefined}/>
      <Command cli={{verb: 'schedule list', args: [queue.name], tenant: queue.tenant}}/>
    </>}</Loaded>
  </Section>;
}
