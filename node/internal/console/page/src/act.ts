/** One record of the trail. The fields are those of TrailRecord in node/api. */
export interface Act {
  id: string;
  kind: string;
  unixMs: bigint;
  caller: string;
  tokenId: string;
  call: string;
  tenant: string;
  queue: string;
  outcome: 'done' | 'failed' | 'refused' | 'unknown';
  code: string;
  /** How many refusals before this one have no record. */
  skipped: number;
  body: Uint8Array;
}

const fieldsOf = (value: unknown): Record<string, unknown> => typeof value === 'object' ? {...value} : {};
const textOf = (value: unknown) => typeof value === 'string' ? value : '';

/** Quotes the token's id first, because JavaScript rounds large numbers. */
function parse(body: Uint8Array): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(body).replace(/("caller":\{"token_id":)(\d+)/, '$1"$2"'));
  } catch {
    return undefined;
  }
}

/** Returns nothing for a message that is no record. */
export function actOf(body: Uint8Array): Act | undefined {
  const r = fieldsOf(parse(body));
  const [id, kind, who, ms] = [textOf(r.id), textOf(r.kind), fieldsOf(r.caller), Date.parse(textOf(r.time))];
  if (!id || !kind || Number.isNaN(ms)) return undefined;
  const refused = kind === 'refusal' || r.code === 'NOT_PERMITTED' && r.effect === 'none';
  return {
    id, kind, body, unixMs: BigInt(ms), tokenId: textOf(who.token_id),
    caller: who.operator_file === true ? 'operator_file' : textOf(who.subject) || textOf(who.token_name),
    call: textOf(r.call), tenant: textOf(r.tenant), queue: textOf(r.queue), code: textOf(r.code),
    outcome: refused ? 'refused' : r.effect === 'done' ? 'done' : r.effect === 'none' ? 'failed' : 'unknown',
    skipped: typeof r.skipped === 'number' ? r.skipped : 0,
  };
}
