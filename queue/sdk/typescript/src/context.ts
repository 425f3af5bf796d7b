// A job runs in the async context of its worker's caller, so values in an AsyncLocalStorage stay readable.
// OpenTelemetry and Sentry keep state there that jobs must not share. Both register in globalThis, so neither has to be
// imported.
import { randomBytes } from "node:crypto";

interface OtelContext {
  getValue(key: symbol): unknown;
  deleteValue(key: symbol): OtelContext;
}

interface OtelContextManager {
  active(): OtelContext;
  with<T>(context: OtelContext, run: () => T): T;
}

interface SentryScope {
  setPropagationContext(context: { traceId: string; spanId: string; sampleRand: number }): void;
  /** The active span is in one of these fields, depending on the version, unless OpenTelemetry keeps it. */
  refs?: { span?: unknown };
  _sentrySpan?: unknown;
}

interface SentryStrategy {
  withIsolationScope<T>(run: () => T): T;
  getCurrentScope(): SentryScope;
}

const OTEL = Symbol.for("opentelemetry.js.api.1");
const OTEL_SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

const globals = globalThis as {
  [OTEL]?: { context?: OtelContextManager };
  __SENTRY__?: { version?: string } & Record<string, { acs?: SentryStrategy } | undefined>;
};

/** Calls run without the caller's span, and with its own copy of the caller's Sentry scopes. */
export function isolated<T>(run: () => T): T {
  const manager = globals[OTEL]?.context;
  const context = manager?.active();
  if (!manager || !context?.getValue(OTEL_SPAN)) return inOwnSentryScope(run);
  return manager.with(context.deleteValue(OTEL_SPAN), () => inOwnSentryScope(run));
}

function inOwnSentryScope<T>(run: () => T): T {
  const sentry = globals.__SENTRY__;
  const strategy = sentry?.[sentry.version ?? ""]?.acs;
  if (!strategy) return run();
  return strategy.withIsolationScope(() => {
    const scope = strategy.getCurrentScope();
    const ids = randomBytes(24).toString("hex");
    delete scope.refs?.span;
    delete scope._sentrySpan;
    scope.setPropagationContext({ traceId: ids.slice(0, 32), spanId: ids.slice(32), sampleRand: Math.random() });
    return run();
  });
}
