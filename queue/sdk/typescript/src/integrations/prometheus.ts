// The entry point tierq/prometheus. The names, labels and buckets are those of the Go package queue/client/metrics.
import { Counter, Gauge, Histogram, type Registry, type RegistryContentType, register } from "prom-client";
import { checkFields } from "../check.js";
import { invalid } from "../errors.js";
import type { Middleware } from "../middleware.js";
import type { JobOutcome } from "../verdict.js";
import { observe } from "./observe.js";

export interface MeasureOptions {
  /** Gets the metrics. Defaults to prom-client's global registry. */
  registry?: Registry<RegistryContentType>;
}

const OUTCOMES: readonly JobOutcome[] = ["ack", "nack", "reject", "release", "interrupted"];
const LABELS = ["queue", "group", "kind"];

/**
 * Returns a worker's middleware that counts and times its jobs. Any number of workers can share a registry. No producer
 * can add a series, because middleware sees only the kinds that have a handler.
 */
export function measureJobs(options: MeasureOptions = {}): Middleware {
  checkFields("measureJobs: options", options, ["registry"]);
  const { registry = register } = options;
  if (typeof registry?.getSingleMetric !== "function") {
    throw invalid("measureJobs: options.registry: pass a Registry of prom-client");
  }
  const { handled, refused, duration, waited, running } = metricsIn(registry);
  const begun = new Set<string>();
  const measure: Middleware = (job, next) => {
    const labels = { queue: job.queue, group: job.group, kind: job.kind };
    const series = Object.values(labels).join("/");
    if (!begun.has(series)) {
      // Prometheus sees no increase in a counter that begins at 1, so an alert would miss the first failure.
      for (const outcome of OUTCOMES) handled.inc({ ...labels, outcome }, 0);
      begun.add(series);
    }
    // The time before a retry or a redrive says nothing of the backlog.
    if (job.attempt <= 1 && job.redrives === 0) {
      waited.observe(labels, Math.max(Date.now() - job.publishedAt.getTime(), 0) / 1000);
    }
    running.inc(labels);
    const stopTimer = duration.startTimer(labels);
    return observe(job, next, (outcome) => {
      running.dec(labels);
      stopTimer();
      handled.inc({ ...labels, outcome });
    });
  };
  measure.onRefusedSettle = ({ queue, group, code }) => refused.inc({ queue, group, code });
  return measure;
}

function metricsIn(registry: Registry<RegistryContentType>) {
  function metric<Config extends { name: string }, Metric>(
    type: new (config: Config) => Metric,
    config: Config,
  ): Metric {
    return (registry.getSingleMetric(config.name) as Metric) ?? new type({ ...config, registers: [registry] });
  }
  return {
    handled: metric(Counter<string>, {
      name: "tierq_worker_handled_total",
      help:
        "Handlers that have ended, by outcome: ack, nack (also a time limit), reject, release, " +
        "or interrupted (by a stop or a lost lease).",
      labelNames: [...LABELS, "outcome"],
    }),
    refused: metric(Counter<string>, {
      name: "tierq_worker_refused_settles_total",
      help: "Settles that a host refused or did not answer, by code. Such a message may be redelivered.",
      labelNames: ["queue", "group", "code"],
    }),
    duration: metric(Histogram<string>, {
      name: "tierq_worker_duration_seconds",
      help: "How long handlers ran.",
      labelNames: LABELS,
      buckets: [0.001, 0.005, 0.025, 0.1, 0.25, 1, 2.5, 10, 30, 60, 300, 1800],
    }),
    waited: metric(Histogram<string>, {
      name: "tierq_worker_waited_seconds",
      help: "Time from a publish to its first attempt, including the message's own delay.",
      labelNames: LABELS,
      buckets: [0.005, 0.025, 0.1, 0.25, 1, 5, 15, 60, 300, 900, 3600, 21600, 86400],
    }),
    running: metric(Gauge<string>, {
      name: "tierq_worker_running",
      help: "Handlers that the worker waits for now.",
      labelNames: LABELS,
    }),
  };
}
