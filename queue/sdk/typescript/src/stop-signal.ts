/** One Ctrl-C can arrive twice: from the terminal, and from a parent such as npm. */
const SAME_SIGNAL_MS = 500;

const stoppers = new Set<() => void>();

/** Calls stop at the first SIGINT or SIGTERM, and returns the removal. A second signal ends the process as usual. */
export function onStopSignal(stop: () => void): () => void {
  if (stoppers.size === 0) process.on("SIGINT", stopAll).on("SIGTERM", stopAll);
  stoppers.add(stop);
  return () => removeStopper(stop);
}

function removeStopper(stop: () => void): void {
  stoppers.delete(stop);
  if (stoppers.size === 0) process.off("SIGINT", stopAll).off("SIGTERM", stopAll);
}

function stopAll(): void {
  for (const stop of stoppers) {
    stop();
    setTimeout(removeStopper, SAME_SIGNAL_MS, stop).unref();
  }
}
