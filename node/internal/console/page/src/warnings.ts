// Input that is valid, but probably not meant. The commands warn in the same words.
import respellings from '../../../../../internal/filters/respellings.json';

function respell(term: string): [ours: string, reasons: string[]] {
  const reasons: string[] = [];
  for (const {habit, ours, actually} of respellings) {
    const before = term;
    term = term.replace(new RegExp(habit, 'gi'), ours);
    if (term !== before) reasons.push(actually);
  }
  const [, name, before = '', choices = '', after = ''] =
    /^([^=]+=)([^|(]{1,80})\(([^()]+\|[^()]+)\)([^|]{0,80})$/.exec(term) ?? [];
  if (name === undefined) return [term, reasons];
  return [name + choices.split('|').map(c => before + c + after).join('|'), [...reasons, 'brackets are plain text']];
}

/** Unlike trim(), this keeps a byte order mark, which the hosts take for a part of the text. */
const trimmed = (text: string) => text.replace(/^[^\S\ufeff]+|[^\S\ufeff]+$/g, '');

/** Names each term of some lines that looks like the syntax of another product, with our spelling. */
export function filterWarnings(lines: string): string[] {
  return (lines.match(/(?:\\.|[^\\,\n])+/g) ?? []).flatMap(typed => {
    const term = typed.split(/(!?=|\|)/).map(trimmed).join('');
    const [ours, reasons] = respell(term);
    return reasons.length === 0 ? []
      : `The filter "${term}" is taken literally (${[...new Set(reasons)].join('; ')}): did you mean "${ours}"?`;
  });
}

const fixedZones = new Map([['EST', 'America/New_York'], ['MST', 'America/Denver']]);

export function scheduleWarnings({zone, everyMs}: {zone: string; everyMs: bigint}): string[] {
  const [meant, offset] = [fixedZones.get(zone), /^Etc\/GMT([+-])(\d+)$/.exec(zone)];
  if (everyMs > 0 && zone !== '' && zone.toUpperCase() !== 'UTC') {
    return [`An interval counts from midnight UTC, whatever the zone: for a time of day in ${zone} use Cron.`];
  }
  if (meant) return [`The zone ${zone} has no daylight saving time: did you mean ${meant}?`];
  return offset ? [`The zone ${zone} is UTC${offset[1] === '+' ? '-' : '+'}${offset[2]}, with the opposite sign.`] : [];
}
