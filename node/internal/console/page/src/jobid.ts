// The id of a job, as logs show it.

export interface JobRef {
  /** The tenant, if the text has named one. */
  tenant?: string;
  /** QUEUE/PARTITION/ADDRESS, followed by @TIME in an idempotency key. */
  id: string;
}

const id = String.raw`(?:([\w-][\w.-]*)/)?([\w-][\w.-]*/\d+/\d+(?:@\d+)?)`;
const alone = new RegExp(String.raw`^[\s"'\x60([<]*${id}[\s"'\x60)\]>.,;:]*$`);
const inLog = new RegExp(String.raw`\bjob[\s"'\\=:]+${id}(?![\w/@])`, 'i');

/** Finds the id in pasted text, which is the id alone, or a part of a log line with the field `job`. */
export function jobIn(text: string): JobRef | undefined {
  const [, tenant, found] = alone.exec(text) ?? inLog.exec(text) ?? [];
  return found === undefined ? undefined : {tenant, id: found};
}

export const jobId = (queue: string, m: {partition: number; address: bigint}): string =>
  `${queue}/${m.partition}/${m.address}`;
