import {clone, create} from '@bufbuild/protobuf';

import {type Tenant, TenantSchema, type Token} from '../../gen/tierq/v1/access_pb';
import {api} from '../api';
import {parseGrants} from '../grants';
import {parseDuration} from '../parse';
import {type Action, Keep} from '../ui/dialog';
import {Copyable} from '../ui/parts';
import {apply, fieldsOf, optionsOf} from './options';

const {uint32, uint64} = optionsOf<Tenant>();

const quotas = [
  uint32('maxQueues', 'max-queues', 'Max queues', {hint: 'Empty: no limit'}),
  uint64('maxBytes', 'max-bytes', 'Max bytes', {hint: 'Empty: no limit'}),
  uint32('publishRate', 'publish-rate', 'Publishes per second', {hint: 'On each host; empty: no limit'}),
  uint32('maxPartitions', 'max-partitions', 'Max partitions', {hint: 'Empty: the default'}),
  uint32('maxGroups', 'max-groups', 'Max groups', {hint: 'On each host; empty: the default'}),
  uint32('maxLeases', 'max-leases', 'Max leases', {hint: 'On each host; empty: the default'}),
  uint32('maxStreams', 'max-streams', 'Max streams', {hint: 'On each host; empty: the default'}),
];

/** Changes the quotas of `before`, or without `before` makes a tenant that is not among `taken`. */
export function putTenant(taken: Tenant[], before?: Tenant): Action {
  const start = before ?? create(TenantSchema);
  return {
    title: before ? `Quotas of ${before.name}` : 'Create a tenant',
    button: before ? 'Save the quotas' : 'Create the tenant',
    fields: [...before ? [] : [{name: 'name', label: 'Name', required: true}], ...fieldsOf(quotas, start)],
    plan: value => {
      const tenant = clone(TenantSchema, start);
      tenant.name ||= value('name').trim();
      // The call would replace the quotas of the tenant that has this name.
      if (!before && taken.some(t => t.name === tenant.name)) throw new Error('Name: it is taken: choose another');
      return {
        cli: {verb: 'tenant put', args: [tenant.name || 'NAME'], flags: apply(quotas, tenant, value).flags},
        run: async () => {
          await api.access.putTenant({tenant});
          return `The tenant ${tenant.name} was saved.`;
        },
      };
    },
  };
}

export function deleteTenant({name}: Tenant): Action {
  return {
    title: `Delete the tenant ${name}?`,
    text: 'The tenant’s tokens are revoked too.',
    button: 'Delete the tenant',
    plan: () => ({
      cli: {verb: 'tenant delete', args: [name]},
      confirm: name,
      run: async () => {
        await api.access.deleteTenant({name});
        return `The tenant ${name} was deleted.`;
      },
    }),
  };
}

function lifeOf(text: string): bigint {
  const ms = parseDuration('Expires after', text);
  if (text && (ms < 1000 || ms > 3660 * 86_400_000)) {
    throw new Error('Expires after: use 1s to 3660d, or leave the field empty');
  }
  return ms;
}

export function createToken(tenants: Tenant[]): Action {
  return {
    title: 'Create a token',
    button: 'Create the token',
    fields: [
      {name: 'tenant', label: 'Tenant', choices: tenants.map(t => t.name)},
      {name: 'role', label: 'Roles', choices: ['produce', 'consume', 'produce,consume', 'admin', 'operator', 'backup'],
        hint: 'Admin manages one tenant, operator the fleet, and backup only saves all tenants'},
      {name: 'name', label: 'Name', hint: 'What the token is for'},
      {name: 'queues', label: 'Limit to queues', hint: 'Such as orders, mail-*; empty: all', maxLength: 8192},
      {name: 'expires', label: 'Expires after', hint: 'Such as 90d; empty: never'},
    ],
    plan: value => {
      const [tenant, role, name] = [value('tenant'), value('role'), value('name')];
      const grants = parseGrants('Limit to queues', role.split(','), value('queues'));
      const roles = grants.length > 0 ? [] : role.split(',');
      const expires = value('expires').replaceAll(' ', '');
      const life = lifeOf(expires);
      const flags = {role: roles.length > 0 && role, allow: grants, name: name !== '' && name};
      return {
        cli: {verb: 'token create', args: [tenant], flags: {...flags, expires: life > 0 && expires}},
        run: async () => {
          const expiresUnixMs = life && (await api.monitor.overview({})).nowUnixMs + life;
          const made = await api.access.createToken({token: {tenant, name, roles, grants, expiresUnixMs}});
          if (made.expiresUnixMs !== expiresUnixMs) { // A balancer has chosen an older host.
            await api.access.revokeToken({id: made.id});
            throw new Error('the host does not support token expiry: finish the upgrade');
          }
          return new Keep(<>
            <p>Copy the token now. The fleet keeps only its hash, and cannot show the token again.</p>
            <Copyable text={made.token} what="token"/>
          </>);
        },
      };
    },
  };
}

export function revokeToken({id, tenant}: Token): Action {
  return {
    title: `Revoke token ${id} of ${tenant}?`,
    text: 'Every program that uses the token is refused from then on, and its streams end.',
    button: 'Revoke the token',
    plan: () => ({
      cli: {verb: 'token revoke', args: [id]},
      confirm: tenant,
      run: async () => {
        await api.access.revokeToken({id});
        return `Token ${id} was revoked.`;
      },
    }),
  };
}
