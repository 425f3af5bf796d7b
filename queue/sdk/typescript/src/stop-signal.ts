/** One stop can arrive twice: from a terminal or a supervisor, and from a parent such as npm. */
const SAME_SIGNAL_MS = 1000;

const stoppers = new Set<() => void>();
/** These stay for SAME_SIGNAL_MS, because after a quick drain the signal's copy may still be on its way. */
const signalled = new WeakSet<() => void>();

/** Calls stop at the first SIGINT or SIGTERM, and returns the removal. A later signal ends the process as usual. */
export function onStopSignal(stop: () => void): () => void {
  if (stoppers.size === 0) process.on("SIGINT", stopAll).on("SIGTERM", stopAll);
  stoppers.add(stop);
  return () => {
    if (!signalled.has(stop)) removeStopper(stop);
  };
}

function removeStopper(stop: () => void): void {
  stoppers.delete(stop);
  if (stoppers.size === 0) process.off("SIGINT", stopAll).off("SIGTERM", stopAll);
}

function stopAll(): void {
  for (const stop of stoppers) {
    signalled.add(stop);
    stop();
    setTimeout(removeStopper, SAME_SIGNAL_MS, stop).unref();
  }
}
