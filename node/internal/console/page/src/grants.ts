/** Whether grants such as consume:mail-* leave a role on a queue. The empty list sets no limit. */
export function allows(grants: string[], role: string, queue: string): boolean {
  return grants.length === 0 || grants.some(grant => {
    const [granted, pattern = ''] = grant.split(':');
    const named = pattern.endsWith('*') ? queue.startsWith(pattern.slice(0, -1)) : queue === pattern;
    return named && (granted === role || granted === 'admin');
  });
}

/** Gives each role on each queue of a typed list. */
export function parseGrants(field: string, roles: string[], text: string): string[] {
  const queues = text.trim() ? text.trim().split(/[\s,]+/) : [];
  if (queues.some(name => !/^([\w-][\w.-]*\*?|\*)$/.test(name))) {
    throw new Error(`${field}: use names with commas between them, each whole or with a final *`);
  }
  if (queues.length > 0 && roles.includes('operator')) {
    throw new Error(`${field}: an operator has all queues: leave the field empty, or choose another role`);
  }
  if (queues.length > 0 && roles.includes('backup')) {
    throw new Error(`${field}: a backup saves all queues: leave the field empty, or choose another role`);
  }
  return roles.flatMap(role => queues.map(name => `${role}:${name}`));
}
