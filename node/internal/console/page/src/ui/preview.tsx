import type {MessageInitShape} from '@bufbuild/protobuf';

import type {PreviewRequestSchema, PreviewResponse} from '../../gen/tierq/v1/preview_pb';
import {api, of, type QueueRef} from '../api';
import {lossText} from '../loss';
import {type Polled, usePoll} from '../poll';
import {ProblemText, UserText} from './parts';

/** The dry run of a change that can delete messages, or separate a key from its limits. */
export interface Preview {
  queue: QueueRef;
  partition?: number;
  change: MessageInitShape<typeof PreviewRequestSchema>['change'];
  /** The words before the count. Without them, only the warnings are shown. */
  loses?: string;
}

/** A count may read a whole queue, so it waits until the user has stopped typing. */
const typingMs = 200;

/** Counts once for each change. Without a preview, there is nothing to wait for. */
export function usePreview(preview?: Preview): Polled<PreviewResponse | undefined> & {pending: boolean} {
  const poll = usePoll(preview ?? '', async options => {
    if (!preview) return undefined;
    await new Promise(resolve => setTimeout(resolve, typingMs));
    options.signal?.throwIfAborted();
    const {queue, partition, change} = preview;
    return api.previews.preview({queue: queue.name, partition, change}, of(queue, options));
  }, {version: 'one dry run is enough', timeoutMs: 10_000, lasting: () => true});
  return {...poll, pending: preview !== undefined && !poll.data && !poll.problem};
}

/** A failed count stops no change, so that a damaged queue can still be deleted. */
export function Previewed({preview: {loses}, poll: {data, problem}}:
  {preview: Preview; poll: Polled<PreviewResponse | undefined>}) {
  return <div class="previewed" aria-live="polite">
    {problem ? <p class="problem">The dry run failed: <ProblemText problem={problem}/></p>
      : loses && <p>{data?.loss ? <b>{loses} {lossText(data.loss)}.</b> : 'Counting the messages…'}</p>}
    {data?.warnings.map(text => <p class="tone warn">Warning: <UserText text={text}/></p>)}
  </div>;
}
