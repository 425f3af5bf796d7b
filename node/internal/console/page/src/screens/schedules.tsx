import type {Schedule} from '../../gen/tierq/v1/schedule_pb';
import {deleteSchedule, fitsAForm, pauseSchedule, putSchedule, runSchedule} from '../actions/schedule';
import {api, of, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {num} from '../format';
import {durationText} from '../parse';
import {usePoll} from '../poll';
import {zone} from '../settings';
import {Act} from '../ui/dialog';
import {Bad, Command, Loaded, Prose, Section, Time, Unit, UserText, Warn} from '../ui/parts';
import {Pager, Table, useCursors} from '../ui/table';

const schedulesOnAPage = 20;

function When({schedule: {spec}}: {schedule: Schedule}) {
  if (!spec?.cron) return <>every {durationText(spec?.everyMs ?? 0n)}</>;
  return <><code><UserText text={spec.cron}/></code><Unit>{spec.zone || 'UTC'}</Unit></>;
}

function State({schedule: {spec, ahead, refusal}}: {schedule: Schedule}) {
  if (spec?.paused) return <Warn>paused</Warn>;
  if (ahead) return <Bad>a wrong clock has moved it ahead: resume it</Bad>;
  if (!refusal) return <>active</>;
  if (refusal.sinceUnixMs > 0) return <Bad>refused: <Prose text={refusal.text}/></Bad>;
  return <>active<small class="line">Refused at <Time at={refusal.unixMs}/>: {refusal.name}</small></>;
}

function Actions({queue, schedule}: {queue: QueueRef; schedule: Schedule}) {
  const {name, spec, ahead} = schedule;
  const runs = !spec?.paused && !ahead;
  return <>
    <Act kind="plain" action={() => runSchedule(queue, name)}>Run now</Act>
    <Act kind="plain" action={() => pauseSchedule(queue, name, runs)}>{runs ? 'Pause' : 'Resume'}</Act>
    {fitsAForm(spec) && <Act kind="plain" action={() => putSchedule(queue, schedule)}>Change</Act>}
    <Act kind="plain danger" action={() => deleteSchedule(queue, name)}>Delete</Act>
  </>;
}

export function Schedules({queue}: {queue: QueueRef}) {
  const admin = may(useFleet(), 'admin', queue);
  const cursors = useCursors<string>();
  const request = {queue: queue.name, after: cursors.at, limit: schedulesOnAPage};
  const poll = usePoll(request, o => api.schedules.listSchedules(request, of(queue, o)));
  const nextTitle = zone.value ? 'Next, in your zone' : 'Next, in UTC';
  return <Section title="Schedules">
    <Loaded poll={poll}>{({schedules, nextAfter}) => <>
      <Table label="Schedules" rows={schedules} id={s => s.name} empty="The queue has no further schedule." columns={[
        {title: 'Schedule', class: 'name', cell: s => s.name},
        {title: 'When', class: 'text long', cell: s => <When schedule={s}/>},
        {title: nextTitle, class: 'whole', cell: ({nextUnixMs: [at]}) => at !== undefined && <Time at={at}/>},
        {title: 'Last', class: 'whole minor', cell: s => s.lastUnixMs > 0 && <Time at={s.lastUnixMs}/>},
        {title: 'Fired', class: 'n minor', cell: s => num(s.fired)},
        {title: 'Skipped', class: 'n minor', cell: s => num(s.skipped)},
        {title: 'State', class: 'text long', cell: s => <State schedule={s}/>},
        admin && {title: 'Actions', class: 'n actions', cell: s => <Actions queue={queue} schedule={s}/>},
      ]}/>
      <Pager back={cursors.back} next={nextAfter ? () => cursors.go(nextAfter) : undefined}/>
      <Command cli={{verb: 'schedule list', args: [queue.name], tenant: queue.tenant}}/>
    </>}</Loaded>
  </Section>;
}
