import {encode, visible} from './text';

type Value = string | number | bigint;

/** A command of tierq. A flag that is undefined or false is left out; a list repeats its flag. */
export interface Cli {
  verb: string;
  args?: Value[];
  flags?: Record<string, Value | boolean | string[] | undefined>;
  /** The tenant that the command acts for. */
  tenant?: string;
}

const escapes: Record<string, string> = {'\n': '\\n', '\t': '\\t', '\\': '\\\\'};

/** Quotes a word for a shell. Control characters are escaped, so that a paste cannot steer the terminal. */
function quote(word: string): string {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) return word;
  if (visible(word) === word && !/[\t\n]/.test(word)) return `'${word.replaceAll("'", `'\\''`)}'`;
  const octal = (c: string) => Array.from(encode(c), b => `\\${b.toString(8).padStart(3, '0')}`).join('');
  const escape = (c: string) => escapes[c] ?? (visible(c) === c && !"'!".includes(c) ? c : octal(c));
  return `$'${Array.from(word, escape).join('')}'`;
}

/** The flags that lead the command to the host of this page. */
function hostFlags(): Cli['flags'] {
  const tls = location.protocol === 'https:';
  const addr = `${location.hostname}:${location.port || (tls ? 443 : 80)}`;
  return {addr: /^(127\.0\.0\.1|localhost):7188$/.test(addr) ? undefined : addr, tls};
}

/** `ownTenant` is that of the user's token, which the command need not name. */
export function commandLine({verb, args = [], flags, tenant}: Cli, ownTenant?: string): string {
  const all = {...flags, tenant: tenant === ownTenant || !tenant ? flags?.tenant : tenant, ...hostFlags()};
  const options = Object.entries<NonNullable<Cli['flags']>[string]>(all).flatMap(([name, value]) => {
    if (value === undefined || value === false) return [];
    return value === true ? [`--${name}`] : [value].flat().flatMap(v => [`--${name}`, quote(String(v))]);
  });
  const words = args.map(arg => quote(String(arg)));
  const likeFlags = args.some(arg => String(arg).startsWith('-'));
  return ['tierq', verb, ...likeFlags ? [...options, '--', ...words] : [...words, ...options]].join(' ');
}
