import type {QuotaUse, Tenant} from '../../gen/tierq/v1/access_pb';
import {createToken, deleteTenant, putTenant, revokeToken} from '../actions/access';
import {api, defaultTenant} from '../api';
import {may, useFleet} from '../fleet';
import {bytes, list, num} from '../format';
import {current, usePoll} from '../poll';
import {Act} from '../ui/dialog';
import {
  Bad, Command, Facts, Hint, joined, Loaded, Meter, NameFilter, Section, Time, Unit, Unknown, UserText,
} from '../ui/parts';
import {type Column, Table} from '../ui/table';

function Use(p: {what: string; used: number | bigint; limit: number | bigint; format?: typeof num}) {
  const format = p.format ?? num;
  if (!p.limit) return <>{format(p.used)}</>;
  return <>
    {format(p.used)}<Unit>of {format(p.limit)}</Unit>
    <Meter used={Number(p.used)} limit={Number(p.limit)} label={p.what}/>
  </>;
}

function quota(title: string, read: (t: Tenant) => QuotaUse | undefined): Column<Tenant> {
  return {title, class: 'n', cell: t => {
    const q = read(t);
    return q ? <Use what={title} used={q.used} limit={q.limit}/> : <Unknown/>;
  }};
}

const quotas: Column<Tenant>[] = [
  {title: 'Queues', class: 'n', cell: t => <Use what="Queues" used={t.queues} limit={t.maxQueues}/>},
  {title: 'Bytes', class: 'n', cell: t => <Use what="Bytes" format={bytes} limit={t.maxBytes}
    used={t.chargedBytes > t.storedBytes ? t.chargedBytes : t.storedBytes}/>},
  quota('Partitions', t => t.partitions),
  quota('Groups', t => t.groups),
  quota('Leases', t => t.leases),
  quota('Streams', t => t.streams),
  {title: 'Publishes/s', class: 'n',
    cell: t => t.publishRate ? `at most ${num(t.publishRate)}` : <Unit>no limit</Unit>},
];

const busiestHost = <Hint>Groups, leases and streams are counted per host. The busiest host is shown.</Hint>;

function OwnQuotas({tenant}: {tenant: Tenant}) {
  return <Section title="Quotas">
    <dl class="figures quotas">{quotas.map(q =>
      <div><dt>{q.title}</dt><dd data-quota={q.title}>{q.cell(tenant)}</dd></div>)}
    </dl>
    {busiestHost}
    <Command cli={{verb: 'tenant describe'}}/>
  </Section>;
}

function Tenants({all, shown}: {all: Tenant[]; shown: Tenant[]}) {
  return <Table label="Tenants" rows={shown} id={t => t.name} empty="No tenant matches." columns={[
    {title: 'Tenant', class: 'name', cell: t => t.name},
    ...quotas,
    {title: 'Actions', class: 'n actions', cell: t => <>
      {t.name !== defaultTenant && t.queues === 0 &&
        <Act kind="plain danger" action={() => deleteTenant(t)}>Delete</Act>}
      <Act kind="plain" action={() => putTenant(all, t)}>Quotas</Act>
    </>},
  ]}/>;
}

const grantList = (grants: string[]) => grants.length > 0 && joined(grants.map(grant => <code>{grant}</code>));

function Expiry({at}: {at: bigint}) {
  const now = useFleet().nowUnixMs;
  return at ? <><Time at={at}/>{at <= now && <> <Bad>expired</Bad></>}</> : <Unit>never</Unit>;
}

function OwnTerms() {
  const {name = '', grants = [], expiresUnixMs = 0n} = useFleet().caller ?? {};
  return <Facts facts={[
    ['Name', name && <UserText text={name}/>],
    ['Grants', grantList(grants)],
    ['Expires', expiresUnixMs > 0 && <Expiry at={expiresUnixMs}/>],
  ]}/>;
}

const shownRows = 100;

const More = ({of}: {of: unknown[]}) =>
  of.length > shownRows && <Hint>{num(of.length - shownRows)} more match. Narrow the filter to see them.</Hint>;

function Everyone({search}: {search: string}) {
  const matches = (...texts: string[]) => texts.some(text => text.toLowerCase().includes(search.trim().toLowerCase()));
  const tenants = usePoll('tenants', o => api.access.listTenants({}, o), {everyMs: 5000});
  const tokens = usePoll('tokens', o => api.access.listTokens({}, o), {everyMs: 5000});
  const all = current(tenants)?.tenants;
  return <>
    <div class="bar-top">
      <NameFilter label="Filter tenants and tokens" value={search}/>
    </div>
    <Section title="Tenants" acts={all && <Act kind="plain" action={() => putTenant(all)}>Create a tenant</Act>}>
      <Loaded poll={tenants}>{answer => {
        const found = answer.tenants.filter(t => matches(t.name));
        return <><Tenants all={answer.tenants} shown={found.slice(0, shownRows)}/><More of={found}/></>;
      }}</Loaded>
      {busiestHost}
    </Section>
    <Section title="Tokens" acts={all && <Act kind="plain" action={() => createToken(all)}>Create a token</Act>}>
      <Loaded poll={tokens}>{answer => {
        const found = answer.tokens.filter(t => matches(t.name, t.tenant, String(t.id), ...t.grants));
        return <>
          <Table label="Tokens" rows={found.slice(0, shownRows)} id={t => t.id}
            empty={search ? 'No token matches.' : 'No token has been created.'} columns={[
              {title: 'Id', cell: t => <code>{t.id}</code>},
              {title: 'Tenant', class: 'text', cell: t => t.tenant},
              {title: 'Roles', cell: t => t.grants.length > 0 ? grantList(t.grants) : t.roles.join(', ')},
              {title: 'Expires', class: 'whole', cell: t => <Expiry at={t.expiresUnixMs}/>},
              {title: 'Name', class: 'text', cell: t => <UserText text={t.name}/>},
              {title: 'Actions', class: 'n actions',
                cell: t => <Act kind="plain danger" action={() => revokeToken(t)}>Revoke</Act>},
            ]}/>
          <More of={found}/>
        </>;
      }}</Loaded>
    </Section>
  </>;
}

export function Access({params}: {params: URLSearchParams}) {
  const fleet = useFleet();
  const {tenant = '', roles = [], grants = [], tokenRequired = false} = fleet.caller ?? {};
  if (!may(fleet, 'operator')) {
    return <>
      <div class="say">
        <h1>Your token belongs to the tenant {tenant}.</h1>
        <p>
          The token {grants.length > 0 ? 'reaches only the queues of its grants'
            : `has the ${roles.length > 1 ? 'roles' : 'role'} ${list(roles)}`}.
          Only an operator changes quotas and sees tokens.
        </p>
        <OwnTerms/>
      </div>
      {fleet.tenant && <OwnQuotas tenant={fleet.tenant}/>}
    </>;
  }
  return <>
    <div class="say">
      <h1>{tokenRequired ? 'Calls need a token. Yours is an operator’s.' : 'This fleet needs no token.'}</h1>
      {!tokenRequired && <p>
        Everybody who reaches the API is an operator. Set <code>auth.required</code> on the hosts to require tokens.
      </p>}
      <OwnTerms/>
    </div>
    <Everyone search={params.get('find') ?? ''}/>
  </>;
}
