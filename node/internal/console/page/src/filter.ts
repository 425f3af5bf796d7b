// A filter as the command line writes it. The host reads such lines, so the page needs no parser.
import type {Filter, FilterTerm} from '../gen/tierq/v1/tierq_pb';

const escapedName = (name: string) => name.replace(/[\\,|*=!<>~&;$"']|^\s|\s$/g, '\\$&');
const escapedValue = (value: string) => value.replace(/[\\,|*=]|^["'~\s]|\s$/g, '\\$&');

function termText({key, header, not, values, prefixes}: FilterTerm): string {
  const choices = [...values.map(v => escapedValue(v) || '""'), ...prefixes.map(p => `${escapedValue(p)}*`)];
  return `${key ? '$key' : escapedName(header)}${not ? '!=' : '='}${choices.join('|')}`;
}

export function filterLines(filter?: Filter): string[] {
  return filter?.clauses.map(clause => clause.terms.map(termText).join(',')) ?? [];
}
