// W3C Trace Context. OpenTelemetry's API has no propagator for it, and the global one carries nothing until it is set.
import { createTraceState, isSpanContextValid, type SpanContext } from "@opentelemetry/api";

/** A later version may add fields, and the version ff is forbidden. */
const TRACEPARENT = /^(?!ff)([\da-f]{2})-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(-.*)?$/;

/** Returns the headers that name a span, or none if the span is not valid. */
export function headersOf(span: SpanContext): Record<string, string> {
  if (!isSpanContextValid(span)) return {};
  const traceparent = `00-${span.traceId}-${span.spanId}-${(span.traceFlags & 0xff).toString(16).padStart(2, "0")}`;
  const tracestate = span.traceState?.serialize();
  return tracestate ? { traceparent, tracestate } : { traceparent };
}

/** Returns the span that the headers name, if they name a valid one. */
export function spanOf({ traceparent = "", tracestate }: Readonly<Record<string, string>>): SpanContext | undefined {
  const [, version, traceId = "", spanId = "", flags = "", rest] = TRACEPARENT.exec(traceparent.trim()) ?? [];
  const traceState = tracestate ? createTraceState(tracestate) : undefined;
  const span = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), traceState, isRemote: true };
  return isSpanContextValid(span) && !(version === "00" && rest) ? span : undefined;
}
