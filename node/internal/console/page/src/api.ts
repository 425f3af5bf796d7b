import {type CallOptions, Code, ConnectError, createClient} from '@connectrpc/connect';
import {createGrpcWebTransport} from '@connectrpc/connect-web';

import {AccessService} from '../gen/tierq/v1/access_pb';
import {CheckService} from '../gen/tierq/v1/check_pb';
import {FleetService} from '../gen/tierq/v1/fleet_pb';
import {HoldService} from '../gen/tierq/v1/hold_pb';
import {JobService} from '../gen/tierq/v1/job_pb';
import {LayoutService} from '../gen/tierq/v1/layout_pb';
import {MessageService} from '../gen/tierq/v1/message_pb';
import {MonitorService} from '../gen/tierq/v1/monitor_pb';
import {PreviewService} from '../gen/tierq/v1/preview_pb';
import {RedriveService} from '../gen/tierq/v1/redrive_pb';
import {ScheduleService} from '../gen/tierq/v1/schedule_pb';
import {AdminService, Effect, ErrorDetailSchema, GroupService, QueueService} from '../gen/tierq/v1/tierq_pb';
import {token} from './settings';

// gRPC-Web sends a refusal with status 200, so the browser logs no error for an answer that the page expects.
const transport = createGrpcWebTransport({
  baseUrl: new URL('..', location.href).href,
  defaultTimeoutMs: 15_000,
  interceptors: [next => request => {
    if (token.value) request.header.set('Authorization', `Bearer ${token.value}`);
    return next(request);
  }],
});

export const api = {
  access: createClient(AccessService, transport),
  admin: createClient(AdminService, transport),
  checks: createClient(CheckService, transport),
  fleet: createClient(FleetService, transport),
  groups: createClient(GroupService, transport),
  layouts: createClient(LayoutService, transport),
  holds: createClient(HoldService, transport),
  jobs: createClient(JobService, transport),
  messages: createClient(MessageService, transport),
  monitor: createClient(MonitorService, transport),
  previews: createClient(PreviewService, transport),
  queues: createClient(QueueService, transport),
  redrives: createClient(RedriveService, transport),
  schedules: createClient(ScheduleService, transport),
};

export const defaultTenant = 'default';

export interface QueueRef {
  tenant: string;
  name: string;
}

/** Makes a call for the tenant of a queue. */
export function of(queue: Pick<QueueRef, 'tenant'>, options?: CallOptions): CallOptions {
  return {...options, headers: {'Tierq-Tenant': queue.tenant}};
}

/** Why a call has failed. */
export interface Problem {
  /** The name of a refusal's code; empty if the host has sent no refusal. */
  name: string;
  text: string;
  /** The call may have taken effect. */
  maybe: boolean;
  /** The host is of a version that lacks the call. */
  unsupported: boolean;
}

export function problemOf(error: unknown): Problem {
  if (!(error instanceof ConnectError)) {
    return {name: '', text: error instanceof Error ? error.message : String(error), maybe: false, unsupported: false};
  }
  const [detail] = error.findDetails(ErrorDetailSchema);
  if (detail) return {name: detail.name, text: detail.text, maybe: detail.effect === Effect.MAYBE, unsupported: false};
  const text = error.code === Code.DeadlineExceeded ? 'no answer came in time' : error.rawMessage;
  return {name: '', text, maybe: true, unsupported: error.code === Code.Unimplemented};
}

/** An id under which the fleet recognizes a repeated change. */
export function operationId(): bigint {
  return (crypto.getRandomValues(new BigUint64Array(1))[0] ?? 0n) | 1n;
}
