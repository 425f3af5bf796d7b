// Users' text and bytes, made fit to be read. Markup needs no care here, because the page only makes text nodes.

/** Control characters, and those that hide or reorder text. Tabs and line ends are left to the caller. */
const hidden = /(?![\t\n])[\p{Cc}\u061c\u200b\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]/gu;

export function visible(text: string): string {
  return text.replace(hidden, c => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

export const encode = (text: string): Uint8Array => new TextEncoder().encode(text);

/** The bytes as text; undefined if they are not UTF-8. `cut` allows an incomplete character at the end. */
export function decode(data: Uint8Array, cut = false): string | undefined {
  try {
    return new TextDecoder('utf-8', {fatal: true, ignoreBOM: true}).decode(data, {stream: cut});
  } catch {
    return undefined;
  }
}

const hex = (data: Uint8Array) => Array.from(data, b => b.toString(16).padStart(2, '0')).join(' ');

/** The start of some bytes on one line: as text, or else in hex. */
export function preview(data: Uint8Array, most = 256): string {
  const start = data.subarray(0, most);
  const cut = data.length > most;
  return visible(decode(start, cut) ?? hex(start)) + (cut ? '…' : '');
}

/** The most bytes of a body that the page draws. */
export const shownBodyBytes = 16_384;

export interface Body {
  kind: 'JSON' | 'text' | 'binary';
  text: string;
}

/** `size` is that of the whole body, of which `data` may be the start. */
export function readable(data: Uint8Array, size: number): Body {
  const start = data.subarray(0, shownBodyBytes);
  const text = decode(start, start.length < size);
  if (text === undefined || text.includes('\0')) return {kind: 'binary', text: dump(start)};
  return isJSON(text) ? {kind: 'JSON', text: visible(indent(text))} : {kind: 'text', text: visible(text)};
}

function isJSON(text: string): boolean {
  try {
    JSON.parse(text);
    return /^\s*[[{]/.test(text);
  } catch {
    return false;
  }
}

/** Changes only white space. JSON.stringify would round large numbers and drop repeated keys. */
function indent(json: string): string {
  let depth = 0;
  const newline = () => `\n${'  '.repeat(Math.min(depth, 20))}`;
  return json.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[[\]{},:]|\s+/g, part => {
    if (part === '{' || part === '[') depth++;
    if (part === '}' || part === ']') depth--;
    if (part === '{' || part === '[' || part === ',') return part + newline();
    if (part === '}' || part === ']') return newline() + part;
    return part === ':' ? ': ' : part.trim();
  });
}

function dump(data: Uint8Array): string {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const line = data.subarray(at, at + 16);
    lines.push(hex(line).padEnd(49) + Array.from(line, b => b > 31 && b < 127 ? String.fromCharCode(b) : '·').join(''));
  }
  return lines.join('\n');
}

/** The trace's id in a message's first header traceparent, if it has one. */
export function traceId(headers: {name: string; value: Uint8Array}[]): string | undefined {
  const parent = headers.find(h => h.name === 'traceparent');
  return parent && /^[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}(?:-|$)/.exec(preview(parent.value))?.[1];
}
